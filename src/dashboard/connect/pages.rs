//! The choice of a program, and the steps for it.

use axum::extract::{Path, Query};
use axum::http::HeaderMap;
use axum::http::header::HOST;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AclRule, Adapter, GLOBAL_CHAIN, KeyScope, RuleSetKind};
use portcullis_server::admin::{
    AdminError, ChainName, ChainRulesPatch, ClusterView, NewOperator, ReadFor, WholeCluster, op,
};
use portcullis_store::Role;

use super::address::{AdapterAddress, AdapterPorts};
use super::first_login;
use super::programs::{KEY_PLACEHOLDER, PROGRAMS, Program};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, checkbox, copyable, format, icon, pill, select, text, with_code,
};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const FIRST_RULE: &str = "allow all devices/${username}/#";
const PORT_IS_OFF: &str = "No node has opened the port for brokers. Set `adapters.listen` in the configuration of the nodes, and restart them.";
const PORT_IS_LOCAL: &str = "The port for brokers listens only on loopback, so the program must run on the machine of a node. \
    For other machines, set `adapters.listen` and `adapters.tls`.";

/// Whether no program has a key for logins yet, and NATS has sent none.
fn has_no_broker(admin: &ClusterView) -> bool {
    admin.operators().iter().all(|key| key.role != Role::Client)
        && admin
            .list_nodes()
            .nodes
            .iter()
            .all(|node| node.activity().first_logins.is_empty())
}

/// `GET /connect`.
pub(crate) async fn programs(session: Session) -> Response {
    let body = html! {
        div {
            @for (title, about, is_broker) in [("Brokers", "Logins and topics.", true), ("Proxies and RADIUS", "Logins only.", false)] {
                section.types {
                    div { h2 { (title) } p.small.muted { (about) } }
                    div {
                        @for program in PROGRAMS.iter().filter(|program| program.is_broker() == is_broker) {
                            a href={ "/connect/" (program.slug()) } {
                                span { strong { (program.name) } " " span.small.muted { (program.summary) } } (icon("next"))
                            }
                        }
                    }
                }
            }
            section.types {
                div { h2 { "Your own service" } p.small.muted { "Logins, topics and users." } }
                div {
                    a href="/connect/grpc" {
                        span { strong { "gRPC" } " " span.small.muted { "Python, Go, Rust and others" } } (icon("next"))
                    }
                }
            }
        }
    };
    session.page(
        DashboardPage::new(Section::Connect, "Connect a broker", body)
            .lead(html! { "Choose the program that asks Portcullis about its clients." }),
    )
}

/// The page of one program.
struct Guide<'a> {
    session: &'a Session,
    program: &'static Program,
    ports: AdapterPorts,
}

impl<'a> Guide<'a> {
    fn new(session: &'a Session, slug: &str, headers: &HeaderMap) -> Result<Self, PageError> {
        let host = headers
            .get(HOST)
            .and_then(|host| host.to_str().ok())
            .unwrap_or_default();
        Ok(Self {
            session,
            program: Program::find(slug).ok_or_else(PageError::no_such_page)?,
            ports: AdapterPorts::of(session.admin().list_nodes().nodes, session.health.node, host),
        })
    }

    fn url(&self) -> String {
        format!("/connect/{}", self.program.slug())
    }

    /// The chain that decides about the program's logins.
    fn chain(&self, form: &FormData) -> String {
        let chains = self.session.admin().chains();
        let own = [form.text("chain"), self.program.listener()]
            .into_iter()
            .find(|name| chains.iter().any(|chain| chain == name));
        own.unwrap_or(GLOBAL_CHAIN).to_owned()
    }

    fn has_groups(&self, chain: &str) -> bool {
        let call = self.session.form_call(op::ListRuleSets, ChainName(chain.to_owned()));
        let groups = call.and_then(|call| {
            self.session
                .admin()
                .rules
                .list_rule_sets(&call, "", RuleSetKind::Group, 1, "")
        });
        groups.is_ok_and(|groups| groups.total_size > 0)
    }

    fn denies_all_topics(&self, chain: &str) -> bool {
        let rules = self.session.admin().chain_rules(chain);
        self.program.is_broker() && rules.is_ok_and(|rules| rules.acl.is_empty() && !rules.allows_no_match)
    }

    fn initial_form(&self) -> FormData {
        let admin = self.session.admin();
        let slug = self.program.slug();
        let mut names = [slug.clone()]
            .into_iter()
            .chain((2..).map(|number: u32| format!("{slug}-{number}")));
        let name = names.find(|name| !admin.has_key_named(name)).unwrap_or_default();

        let mut urls: Vec<_> = self
            .ports
            .addresses
            .iter()
            .take(self.program.max_addresses())
            .map(ToString::to_string)
            .collect();
        if urls.is_empty() {
            urls.push(AdapterAddress::default().to_string());
        }
        let address = urls.join(" ");

        let mut pairs = vec![("key_name", &*name), ("address", &address)];
        // If there are other brokers, a new rule would also apply to their clients.
        if has_no_broker(admin) {
            pairs.push(("first_rule", "on"));
        }
        FormData::new(&pairs)
    }

    fn addresses(&self, form: &FormData) -> Result<Vec<AdapterAddress>, AdminError> {
        let urls = form.text("address").split([' ', ',']).filter(|url| !url.is_empty());
        let addresses: Option<Vec<_>> = urls.map(AdapterAddress::parse).collect();
        let max = self.program.max_addresses();
        if let Some(addresses) = addresses
            && (1..=max).contains(&addresses.len())
        {
            return Ok(addresses);
        }

        let count = if max == 1 {
            "one URL".to_owned()
        } else {
            format!("1 to {max} URLs")
        };
        Err(AdminError::invalid(
            "address",
            format!("must be {count} such as `https://node1:7603`"),
        ))
    }

    async fn create_key(&self, form: &FormData) -> Result<NewOperator, AdminError> {
        let admin = self.session.admin();
        let chain = self.chain(form);
        let call = self.session.form_call(op::CreateKey, WholeCluster)?;
        self.addresses(form)?;
        let scope = KeyScope {
            adapter: self.program.adapter,
            chain: form.filled("chain").map(str::to_owned),
            expires_at: Some(admin.operators.default_expiry(&call)),
            ..KeyScope::default()
        };
        // The rule is added first, because only a successful response can show the key.
        if form.has("first_rule") && !form.text("key_name").trim().is_empty() {
            self.add_first_rule(&chain).await?;
        }
        admin
            .operators
            .create_operator(&call, form.text("key_name").trim(), Role::Client, scope, None)
            .await
    }

    /// Gives each user its own topics, if the chain still denies all topics.
    async fn add_first_rule(&self, chain: &str) -> Result<(), AdminError> {
        let admin = self.session.admin();
        admin.context.ensure_linearizable(ReadFor::Change).await?;
        if !self.denies_all_topics(chain) {
            return Ok(());
        }

        let call = self.session.form_call(op::UpdateRules, ChainName(chain.to_owned()))?;
        let call = call.if_revision(Some(admin.chain_rules(chain)?.revision));
        let patch = ChainRulesPatch {
            acl: Some(FIRST_RULE.parse::<AclRule>().into_iter().collect()),
            ..ChainRulesPatch::default()
        };
        admin.rules.update_chain_rules(&call, patch).await?;
        Ok(())
    }

    /// Why a program on another machine cannot reach the nodes.
    fn port_problem(&self) -> Option<&'static str> {
        if self.ports.addresses.is_empty() {
            Some(PORT_IS_OFF)
        } else if self.ports.is_local {
            Some(PORT_IS_LOCAL)
        } else {
            None
        }
    }

    /// What clients need before they can log in and publish. Links open a new tab, because this page can show a key.
    fn readiness(&self, chain: &str) -> Markup {
        let admin = self.session.admin();
        let mut views = admin.authenticators(chain);
        views.retain(|view| view.record.enabled);
        let has_users = views
            .iter()
            .any(|view| !view.keeps_users || admin.count_users(&view.record.key) > 0);
        let rules = admin.chain_rules(chain).map_or(0, |rules| rules.acl.len() as u64);
        html! {
            @match views.first() {
                None => p { (pill(Tone::Warn, "No authenticator is on.")) " " a href=(urls::new_authenticator(chain, "")) target="_blank" { "Add an authenticator" } },
                Some(view) if !has_users => p { (pill(Tone::Warn, "There are no users yet.")) " " a href=(urls::authenticator(&view.record.key, "/users")) target="_blank" { "Add a user" } },
                Some(_) => p { (pill(Tone::Ok, &format!("Logins are checked by {}.", format::count_of(views.len() as u64, "authenticator")))) },
            }
            @if self.program.is_broker() {
                p {
                    @if self.has_groups(chain) { (pill(Tone::Ok, "Topics are checked by the rules of groups and of the chain.")) }
                    @else if self.denies_all_topics(chain) { (pill(Tone::Warn, "No rule of the chain allows a topic yet.")) }
                    @else if rules == 0 { (pill(Tone::Ok, "Topics that no rule denies are allowed.")) }
                    @else { (pill(Tone::Ok, &format!("Topics are checked by {}.", format::count_of(rules, "rule")))) }
                    " " a href=(urls::permissions(chain)) target="_blank" { "Permissions" }
                }
            }
        }
    }

    fn key_form(&self, form: &FormData, errors: &FormErrors) -> Markup {
        let why_disabled = self.session.why_disabled(op::CreateKey);
        let chains = self.session.admin().chains();
        let rule_help = format!("Adds the rule `{FIRST_RULE}` to the chain.");
        let field = |name, label, help| {
            Field::new(name, label)
                .value(form.text(name))
                .help(help)
                .disabled(why_disabled.is_some())
                .errors(errors)
        };
        let choices: Vec<_> = [("", "Any, by listener")]
            .into_iter()
            .chain(chains.iter().map(|chain| (&**chain, &**chain)))
            .collect();
        html! {
            form.form method="post" action=(self.url()) {
                (text(field("key_name", "Purpose", "The name of the key. It works for a year, and only for this kind of program.").required()))
                (text(field("address", "Address", "How the program reaches Portcullis. Change it for a load balancer or another network.").required()))
                @if chains.len() > 1 { (select(field("chain", "Chain", ""), &choices)) }
                @if self.denies_all_topics(&self.chain(form)) {
                    (checkbox(field("first_rule", "Give each user its own topics", &rule_help), form.has("first_rule")))
                }
                div.indent { (Button::primary("Create key").disabled(why_disabled)) }
            }
        }
    }

    /// The page shows the first login of `broker`, which is empty before there is a key. `key` is set only in the response
    /// that has created it.
    fn page(&self, form: &FormData, errors: &FormErrors, broker: &str, key: Option<&str>) -> Response {
        let program = self.program;
        let addresses = self.addresses(form).unwrap_or_default();
        let lines = program.lines(&addresses, key.unwrap_or(KEY_PLACEHOLDER));
        let needs_key = program.adapter.is_some();
        let problem = self.port_problem();
        let body = html! {
            (errors.summary())
            ol.guide role="list" {
                li.stack { h2 { "Prepare users and topics" } (self.readiness(&self.chain(form))) }
                @if needs_key {
                    li.stack {
                        h2 { "Create a key" }
                        @if let Some(problem) = problem { (banner(Tone::Warn, &with_code(problem), None)) }
                        @if key.is_some() { p { (pill(Tone::Ok, "The key is in the configuration below.")) " " strong { "It is shown once." } } }
                        @else { (self.key_form(form, errors)) }
                    }
                }
                li.stack {
                    h2 { "Configure " (program.name) }
                    @if needs_key && key.is_none() { p.muted { code { (KEY_PLACEHOLDER) } " stands for the key." } }
                    @for (number, (step, lines)) in (1..).zip(program.steps.iter().zip(&lines)) {
                        p { (with_code(step)) }
                        (copyable(&format!("lines-{number}"), &format!("Configuration {number}"), lines))
                    }
                    @if needs_key && addresses.iter().any(|address| address.has_tls) { p { (with_code(program.tls_advice())) } }
                }
                li.stack {
                    h2 { "See the first login" }
                    @if program.is_broker() && program.adapter.is_some_and(|adapter| adapter != Adapter::RabbitMq) {
                        (copyable("client", "Test command", "mosquitto_pub -u USER -P PASSWORD -t devices/USER/hello -m hi -q 1"))
                    }
                    @if broker.is_empty() { p.muted { "It appears here after you have created the key." } } @else {
                        (first_login::status(&self.session.context.app, broker))
                        noscript { p { a href=(urls::with(&self.url(), &[("key", broker)])) target="_blank" { "Check again" } } }
                    }
                }
            }
        };
        let title = format!("Connect {}", program.name);
        let page = DashboardPage::new(Section::Connect, &title, body).breadcrumbs([("/connect", "Connect a broker")]);
        self.session
            .page(page.live(format!("connect:{broker}"), 0).refused(!errors.is_empty()))
    }
}

/// `GET /connect/{program}`. With `?key=ID`, it shows the first login of that key.
pub(crate) async fn form(
    session: Session,
    Path(slug): Path<String>,
    headers: HeaderMap,
    Query(query): Query<FormData>,
) -> Result<Response, PageError> {
    let guide = Guide::new(&session, &slug, &headers)?;
    let needs_key = guide.program.adapter.is_some();
    let broker = if needs_key {
        query.text("key")
    } else {
        guide.program.listener()
    };
    Ok(guide.page(&guide.initial_form(), &FormErrors::default(), broker, None))
}

/// `POST /connect/{program}`. Only this response shows the key.
pub(crate) async fn create_key(
    session: Session,
    Path(slug): Path<String>,
    headers: HeaderMap,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(op::CreateKey)?;
    let guide = Guide::new(&session, &slug, &headers)?;
    if guide.program.adapter.is_none() {
        return Err(PageError::no_such_page());
    }

    Ok(match guide.create_key(&input).await {
        Ok(NewOperator { operator, api_key }) => guide.page(
            &input,
            &FormErrors::default(),
            &operator.id,
            api_key.as_ref().map(|key| key.reveal()),
        ),
        Err(error) => guide.page(
            &input,
            &FormErrors::from(&error).at_controls(&[("name", "key_name"), ("address", "address")]),
            "",
            None,
        ),
    })
}
