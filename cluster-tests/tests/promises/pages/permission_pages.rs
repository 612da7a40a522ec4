//! The rules that apply to a user, the check of a topic, and the forms for groups and credentials. No script runs here.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, create_authenticator};
use cluster_tests::{Cluster, node_binary, wait_for};
use regex::Regex;
use serde_json::json;

use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

const USERS: &str = "/authenticators/password_based:built_in_database/users";

struct Fleet {
    cluster: Cluster,
    shell: Shell,
    editor: WebClient,
}

impl Fleet {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(node_binary!(), 1).await?;
        let shell = Shell::new(&cluster, 1)?;
        shell.script("authenticator update password_based:built_in_database --set namespace_separator=: --yes
            rules set 'deny all internal/#' 'allow all own/${username}/#' 'allow all by-id/${clientid}' --yes
            rules set --group meters 'deny publish own/+/config' 'allow publish data/${client_attrs.site}/#' 'allow all x qos=1' 'allow all fourth'
            rules set --client-id m1 'allow all id'
            rules set --namespace acme --group meters 'allow all acme/#'
            user create ada --generate --group meters --group beta --attribute site=eastern --client-id m1 --rule 'allow publish diag/#'
            user create bob --generate --group meters
            user create acme:eve --generate --group meters").await?;
        let editor = sign_in(&cluster, &shell, "edgar --role editor").await?;
        Ok(Self { cluster, shell, editor })
    }

    async fn groups_of(&self, user: &str) -> Result<serde_json::Value> {
        Ok(self.shell.json(&format!("user get {user}")).await?["groups"].take())
    }

    /// Submits a form, and returns the HTML that a browser shows next.
    async fn submit(&self, path: &str, fields: &[(&str, &str)]) -> Result<String> {
        let response = self.editor.post(path, fields).await?;
        if response.status != 303 {
            return Ok(response.body);
        }
        let with_message = self
            .editor
            .with_session(&format!("{}; {}", self.editor.session(), response.flash));
        Ok(with_message.get(&response.location).await?.body)
    }

    async fn undo(&self, page: &str) -> Result<String> {
        let (before, _) = page.split_once(">Undo<").context("the page offers no undo")?;
        let (_, form) = before.rsplit_once("<form").context("no form")?;
        let hidden = Regex::new(r#"name="(\w+)" value="([^"]*)""#)?;
        let fields: Vec<_> = hidden
            .captures_iter(form)
            .map(|field| field.extract::<2>().1.into())
            .collect();
        self.submit("/groups/membership", &fields).await
    }
}

async fn sign_in(cluster: &Cluster, shell: &Shell, account: &str) -> Result<WebClient> {
    shell
        .text(&format!(
            "operator account create {account} --password-stdin <<< {PASSWORD}"
        ))
        .await?;
    let (name, _) = account.split_once(' ').context("no role")?;
    WebClient::new(format!("http://{}", cluster.node(1)?.http))?
        .sign_in(name, PASSWORD)
        .await
}

/// The text of a page or an output must have these parts in this order.
fn shows(page: &str, parts: &[&str]) -> Result<()> {
    let text = Regex::new("<[^>]*>")?.replace_all(page, "");
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut rest = text.as_str();
    for part in parts {
        (_, rest) = rest
            .split_once(part)
            .with_context(|| format!("`{part}` is not in its place in: {text}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_see_the_rules_that_apply_and_check_topics_without_a_password() -> Result<()> {
    let fleet = Fleet::start().await?;
    rules_are_listed_in_their_order(&fleet).await?;
    a_check_agrees_with_an_authorization(&fleet).await?;
    a_folded_rule_is_shown_when_it_decides(&fleet).await?;
    limited_callers_see_only_their_part(&fleet).await?;
    a_client_of_a_backend_is_checked_with_its_login(&fleet).await?;
    sources_are_listed_and_asked(&fleet).await?;
    fleet.cluster.passed()
}

async fn rules_are_listed_in_their_order(fleet: &Fleet) -> Result<()> {
    let order = [
        "diag/# Own rule 1",
        "id Client ID m1, rule 1",
        "data/eastern/# Group meters, rule 2",
        "own/ada/# Chain global, rule 2",
        "by-id/m1",
        "else No rule matches",
    ];
    shows(&fleet.shell.text("user get ada").await?, &order)?;
    shows(&fleet.editor.get(&format!("{USERS}/ada")).await?.body, &order)?;
    shows(
        &fleet.shell.text("user get bob").await?,
        &["(no value: allows nothing) Group meters, rule 2"],
    )?;
    shows(
        &fleet.editor.get(&format!("{USERS}/bob")).await?.body,
        &["No usable value for ${client_attrs.site}"],
    )
}

async fn a_check_agrees_with_an_authorization(fleet: &Fleet) -> Result<()> {
    fleet
        .shell
        .script("user create root --generate --superuser\nban add --username thief")
        .await?;
    let cases = [
        ("ada", "m1", "diag/1", "Allowed", "By Own rule 1"),
        ("ada", "m1", "own/ada/config", "Denied", "By Group meters, rule 1"),
        ("ada", "m1", "by-id/m1", "Allowed", "By Chain global, rule 3"),
        ("bob", "b", "x", "Denied", "No rule matches"),
        ("bob", "b", "data/eastern/1", "Denied", "needs an attribute site"),
        ("acme:eve", "e", "acme/1", "Allowed", "By Group meters, rule 1"),
        ("acme:eve", "e", "fourth", "Denied", "No rule matches"),
        ("root", "r", "internal/1", "Allowed", "A superuser"),
        ("thief", "t", "own/thief/1", "Denied", "A ban"),
        ("stranger", "s", "own/stranger/1", "Allowed", "No built-in user"),
    ];
    for (name, _, topic, verdict, why) in cases {
        let page = fleet
            .editor
            .get(&format!("/permissions?username={name}&topic={topic}"))
            .await?;
        shows(&page.body, &[verdict, why])?;
    }
    let denials = fleet.shell.text("denials --topics").await?;
    ensure!(!denials.contains("own/ada/config"), "a check was recorded: {denials}");
    for (name, client_id, topic, verdict, _) in cases {
        let real = fleet
            .shell
            .permission(&format!("--username {name} --client-id {client_id} publish {topic}"))
            .await?;
        ensure!(
            real.starts_with("ALLOW") == (verdict == "Allowed"),
            "{name} {topic}: {real}"
        );
    }

    shows(
        &fleet.editor.get("/permissions?username=bob&topic=x&qos=1").await?.body,
        &["Allowed"],
    )?;
    shows(
        &fleet
            .editor
            .get("/permissions?username=bob&topic=x&qos=unknown&action=receive")
            .await?
            .body,
        &["Allowed"],
    )?;
    for query in [
        "topic=a/%23".to_owned(),
        "topic=a&peerhost=here".to_owned(),
        format!("topic=a&username={}", "n".repeat(1025)),
    ] {
        assert_eq!(fleet.editor.get(&format!("/permissions?{query}")).await?.status, 422);
    }
    Ok(())
}

async fn a_folded_rule_is_shown_when_it_decides(fleet: &Fleet) -> Result<()> {
    for name in ["a", "b", "c", "d", "e"] {
        fleet
            .submit("/groups/rules", &[("name", name), ("rules", "deny all #")])
            .await?;
    }
    let unchecked = fleet.editor.get("/permissions").await?.body;
    ensure!(
        !unchecked.contains("Decides") && !unchecked.contains("meters"),
        "{unchecked}"
    );
    let checked = fleet.editor.get("/permissions?username=ada&topic=fourth").await?.body;
    shows(
        &checked,
        &[
            "Not reached",
            "1 user",
            "meters",
            "fourth Decides",
            "2 members",
            "Show all 6 groups",
        ],
    )
}

async fn limited_callers_see_only_their_part(fleet: &Fleet) -> Result<()> {
    let viewer = sign_in(&fleet.cluster, &fleet.shell, "vera --role viewer").await?;
    for path in [&format!("{USERS}/ada"), "/groups/rules?name=meters"] {
        let page = viewer.get(path).await?.body;
        ensure!(
            page.contains("client_attrs.site") && !page.contains("eastern"),
            "{page}"
        );
    }

    let tenant = sign_in(&fleet.cluster, &fleet.shell, "tina --role editor --namespace acme").await?;
    for path in [
        &format!("{USERS}/eve?topic=internal/1"),
        "/permissions?username=ada&topic=diag/1",
    ] {
        let page = tenant.get(path).await?.body;
        shows(&page, &["Denied", "acme/#"])?;
        ensure!(!page.contains("internal/#") && !page.contains("diag/#"), "{page}");
    }
    tenant.post("/groups/members?name=a", &[("names", "bob")]).await?;
    tenant
        .post(
            "/groups/membership",
            &[("group", "a"), ("member", &format!("{BUILT_IN}/bob"))],
        )
        .await?;
    assert_eq!(fleet.groups_of("bob").await?, json!(["meters"]));

    let limited = fleet
        .shell
        .with_new_key(&format!(
            "factory --role editor --chain global --authenticator {BUILT_IN}"
        ))
        .await?;
    let user = limited.text("user get ada").await?;
    shows(&user, &["Own rule 1 (this API key may not read"])
}

async fn sources_are_listed_and_asked(fleet: &Fleet) -> Result<()> {
    let client = fleet.cluster.client(1).await?;
    let mut server = AuthServer::start(|request| {
        Reply::json(json!({"result": if request.text().contains("asked") { "allow" } else { "ignore" }}))
    })
    .await?;
    let settings = json!({"method": "post", "url": server.url(), "body": {"topic": "${topic}"}});
    create_authenticator(
        &client,
        json!({"id": "web", "mechanism": "rules", "backend": "http", "settings": settings}),
    )
    .await?;
    let settings = json!({"blocks": [{"rules": ["deny all listed"]}]});
    create_authenticator(
        &client,
        json!({"id": "fixed", "mechanism": "rules", "backend": "list", "settings": settings}),
    )
    .await?;

    let check = async |topic: &str, parts: &[&str]| {
        wait_for("the answer of the sources", async || {
            shows(
                &fleet.editor.get(&format!("{USERS}/ada?topic={topic}")).await?.body,
                parts,
            )
            .map(Some)
        })
        .await
    };
    check(
        "asked",
        &["Allowed", "for each topic Source web Decides", "listed Source fixed"],
    )
    .await?;
    check("listed", &["Denied", "listed Source fixed Decides"]).await?;
    server.stop().await;
    check("own/ada/1", &["Not decided", "Source web Decides"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forms_change_groups_and_credentials_and_keep_the_rest() -> Result<()> {
    let fleet = Fleet::start().await?;
    undo_puts_a_group_back_in_its_place(&fleet).await?;
    pasted_names_become_members(&fleet).await?;
    a_quarantine_comes_first_or_gets_a_warning(&fleet).await?;
    rules_are_deleted_only_after_a_question(&fleet).await?;
    a_pasted_certificate_is_pinned(&fleet).await?;
    a_check_tells_the_users_of_one_name_apart(&fleet).await?;
    disabling_offers_the_certificate_user_too(&fleet).await?;
    fleet.cluster.passed()
}

async fn undo_puts_a_group_back_in_its_place(fleet: &Fleet) -> Result<()> {
    let member = ("member", &*format!("{BUILT_IN}/ada"));
    let page = fleet
        .submit("/groups/membership", &[member, ("group", "meters"), ("place", "none")])
        .await?;
    assert_eq!(fleet.groups_of("ada").await?, json!(["beta"]));
    fleet.undo(&page).await?;
    assert_eq!(fleet.groups_of("ada").await?, json!(["meters", "beta"]));

    let page = fleet
        .submit("/groups/membership", &[member, ("group", " typo "), ("place", "1")])
        .await?;
    shows(&page, &["“typo” has no rules"])?;
    assert_eq!(fleet.groups_of("ada").await?, json!(["meters", "typo", "beta"]));
    fleet.undo(&page).await.map(drop)
}

async fn pasted_names_become_members(fleet: &Fleet) -> Result<()> {
    let names = "\u{feff}ada\r\n\"bob\", nobody \r\n\r\nbob\tacme:eve";
    let page = fleet
        .submit("/groups/members?name=beta", &[("names", names), ("place", "0")])
        .await?;
    shows(
        &page,
        &[
            "1 member added to beta. 1 user had the group already.",
            "acme:eve nobody",
        ],
    )?;
    shows(
        &fleet.editor.get("/groups/rules?name=meters").await?.body,
        &[
            "4 rules for 2 members",
            "ada",
            "bob",
            "beta (applies first)",
            "1–2 of 2",
        ],
    )?;
    fleet.undo(&page).await?;
    assert_eq!(fleet.groups_of("bob").await?, json!(["meters"]));
    assert_eq!(fleet.groups_of("ada").await?, json!(["meters", "beta"]));

    let too_many: Vec<_> = (0..=1000).map(|number| number.to_string()).collect();
    shows(
        &fleet
            .submit("/groups/members?name=beta", &[("names", &too_many.join(","))])
            .await?,
        &["at most 1,000 users"],
    )
}

async fn rules_are_deleted_only_after_a_question(fleet: &Fleet) -> Result<()> {
    let path = "/groups/rules?name=meters";
    let revision = fleet.editor.get(path).await?.hidden_field("revision")?;
    let fields = [("name", "meters"), ("revision", &revision), ("ask", "true")];
    shows(&fleet.submit(path, &fields).await?, &["Delete the rules of meters?"])?;
    shows(&fleet.editor.get(path).await?.body, &["4 rules for"])?;
    fleet.submit(path, &fields[..2]).await?;
    shows(&fleet.editor.get(path).await?.body, &["0 rules for 2 members"])
}

async fn a_pasted_certificate_is_pinned(fleet: &Fleet) -> Result<()> {
    let files = Certificates::create(&fleet.shell).await?;
    let page = "/authenticators/certificate/users/ada";
    let pin = async |text: &str| {
        fleet
            .submit(
                &format!("{page}/rotate"),
                &[("certificate_sha256", text), ("overlap", "7d")],
            )
            .await
    };
    let key = files.read("device.key")?;
    for (text, why) in [
        (key.clone(), "has a private key"),
        (files.read("stranger.crt")? + key.as_str(), "does not name ada"),
        ("12:34".to_owned(), "64 digits"),
    ] {
        let refusal = pin(&text).await?;
        shows(&refusal, &[why])?;
        ensure!(!key.lines().any(|line| refusal.contains(line)), "the page has the key");
    }

    let pasted = (files.read("ada.crt")? + files.read("ca.crt")?.as_str()).replace('\n', "\r\n    ");
    shows(
        &pin(&pasted).await?,
        &[
            "Certificate rotation ends in 7 days.",
            "New certificate Pinned",
            "End now",
        ],
    )?;
    fleet.submit(&format!("{page}/end-rotation"), &[]).await?;
    for (file, is_allowed) in [("ada.crt", true), ("renewed.crt", false)] {
        let result = fleet
            .shell
            .login(&format!("--certificate {}", files.path(file)))
            .await?;
        ensure!((result == "ALLOW") == is_allowed, "{file}: {result}");
    }
    Ok(())
}

async fn disabling_offers_the_certificate_user_too(fleet: &Fleet) -> Result<()> {
    let path = format!("{USERS}/ada/disabled");
    shows(
        &fleet.submit(&path, &[("disabled", "true")]).await?,
        &["also exist in Client certificate", "Disable everywhere"],
    )?;
    assert_eq!(fleet.shell.json("user get ada").await?["status"], "ACTIVE");
    let page = fleet.submit(&path, &[("disabled", "true"), ("scope", "all")]).await?;
    shows(
        &page,
        &[
            "Disabled Every login is denied",
            "Certificate Pinned",
            "Disabled Open",
            "may use no topic",
        ],
    )
}

async fn a_check_tells_the_users_of_one_name_apart(fleet: &Fleet) -> Result<()> {
    let check = "/permissions?username=ada&topic=diag/1";
    shows(
        &fleet.editor.get(check).await?.body,
        &["Allowed", "Several users have this name"],
    )?;
    shows(
        &fleet
            .editor
            .get(&format!("{check}&authenticator=certificate"))
            .await?
            .body,
        &["Denied"],
    )?;

    fleet
        .shell
        .text("authenticator update certificate --set require_user=false --set namespace_separator=: --yes")
        .await?;
    fleet.shell.text("rules set --tenant-topics shared").await?;
    wait_for("the check of a tenant's certificate without a user", async || {
        let page = fleet
            .editor
            .get("/permissions?username=acme:pump&topic=own/pump/1")
            .await?;
        shows(&page.body, &["In the namespace acme", "the topic is allowed"]).map(Some)
    })
    .await
}

async fn a_client_of_a_backend_is_checked_with_its_login(fleet: &Fleet) -> Result<()> {
    let server =
        AuthServer::start(|_| Reply::json(json!({"result": "allow", "client_attrs": {"groups": "meters"}}))).await?;
    let settings =
        json!({"method": "post", "url": server.url(), "body": {"name": "${username}", "password": "${password}"}});
    let backend = json!({"mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&fleet.cluster.client(1).await?, backend).await?;
    wait_for("the check with the remembered login", async || {
        fleet
            .shell
            .login("--username remote --client-id r --password-stdin <<< secret")
            .await?;
        let page = fleet
            .editor
            .get("/permissions?username=remote&clientid=r&topic=fourth")
            .await?;
        shows(&page.body, &["Allowed", "Group meters, rule 4", "at its last login"]).map(Some)
    })
    .await?;
    shows(
        &fleet.editor.get("/permissions?username=other&topic=fourth").await?.body,
        &["Depends on its login"],
    )
}

async fn a_quarantine_comes_first_or_gets_a_warning(fleet: &Fleet) -> Result<()> {
    fleet.shell.text("rules set --group quarantine 'deny all #'").await?;
    let bob = format!("{BUILT_IN}/bob");
    let page = fleet
        .submit(
            "/groups/membership",
            &[("member", &bob), ("group", "quarantine"), ("place", "last")],
        )
        .await?;
    shows(&page, &["“bob”: the group “meters” comes first"])?;
    fleet.undo(&page).await?;

    let page = fleet
        .submit(
            "/groups/members?name=quarantine",
            &[("names", "ada,bob"), ("place", "auto")],
        )
        .await?;
    shows(&page, &["“ada”: the user's own rules come first"])?;
    assert_eq!(fleet.groups_of("bob").await?, json!(["quarantine", "meters"]));
    fleet.undo(&page).await.map(drop)
}
