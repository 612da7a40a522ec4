//! The programs that have an adapter. Their lines come from the manual, from which the tests also start the real programs.

use portcullis_model::auth::Adapter;

use super::address::AdapterAddress;

const PROXIES_PAGE: &str = include_str!("../../../docs/proxies.md");
/// Stands for the API key in the manual.
pub(super) const KEY_PLACEHOLDER: &str = "pck_…";

pub(super) struct Program {
    pub(super) name: &'static str,
    /// Its page of the manual. The lines are in the section with the program's name, or in the section "Configure".
    page: &'static str,
    /// `None` for NATS, to which the nodes connect.
    pub(super) adapter: Option<Adapter>,
    pub(super) summary: &'static str,
    /// What to do with each of the first code blocks of its section.
    pub(super) steps: &'static [&'static str],
}

/// Our plugin for Mosquitto is the only program that takes several addresses.
const MAX_MOSQUITTO_ADDRESSES: usize = 8;
const PROXY_SUMMARY: &str = "Basic authentication and bearer tokens";

pub(super) static PROGRAMS: [Program; 11] = [
    Program {
        name: "Mosquitto",
        page: include_str!("../../../docs/mosquitto.md"),
        adapter: Some(Adapter::Mosquitto),
        summary: "2.0 and later, with our plugin",
        steps: &[
            "Build the plugin in the source of Portcullis. The image `portcullis-mosquitto` has it already, and the Debian package has it in `/usr/lib/mosquitto`.",
            "Add to `mosquitto.conf`, after a line such as `listener 1883`, and restart Mosquitto.",
        ],
    },
    Program {
        name: "EMQX",
        page: include_str!("../../../docs/emqx.md"),
        adapter: Some(Adapter::Emqx),
        summary: "5 and 6, over HTTP",
        steps: &[
            "Replace `authentication` and `authorization` in `emqx.conf` with these lines, and restart EMQX. A listener with its own `authentication` keeps using that. If one has `enable_authn = false`, add `require_ticket = \"true\"` to both bodies, which needs EMQX 5.7.",
            "On EMQX 5.9 and later, add these lines too. From 6.2 on, a revoked client logs in again without them. An earlier EMQX does not start with them.",
        ],
    },
    Program {
        name: "RabbitMQ",
        page: include_str!("../../../docs/rabbitmq.md"),
        adapter: Some(Adapter::RabbitMq),
        summary: "AMQP and MQTT",
        steps: &[
            "Run `rabbitmq-plugins enable rabbitmq_auth_backend_http`, add this to `rabbitmq.conf`, and restart RabbitMQ.",
        ],
    },
    Program {
        name: "VerneMQ",
        page: include_str!("../../../docs/vernemq.md"),
        adapter: Some(Adapter::VerneMq),
        summary: "With webhooks",
        steps: &["Add to `vernemq.conf`, and restart VerneMQ."],
    },
    Program {
        name: "NATS",
        page: include_str!("../../../docs/nats.md"),
        adapter: None,
        summary: "2.10 and later, with auth callout",
        steps: &[
            "Create a key pair with `nsc generate nkey --account`, choose a password, and add to the configuration of NATS.",
            "Add to the configuration of each node, with the address of NATS, and restart the nodes.",
        ],
    },
    Program {
        name: "mosquitto-go-auth",
        page: include_str!("../../../docs/go-auth.md"),
        adapter: Some(Adapter::GoAuth),
        summary: "If you use this plugin already",
        steps: &["Add to `mosquitto.conf`, after the line that loads the plugin, and restart Mosquitto."],
    },
    Program {
        name: "nginx",
        page: PROXIES_PAGE,
        adapter: Some(Adapter::ForwardAuth),
        summary: PROXY_SUMMARY,
        steps: &["Add to a `server` block. Replace `127.0.0.1:8080` with your application, and reload nginx."],
    },
    Program {
        name: "Caddy",
        page: PROXIES_PAGE,
        adapter: Some(Adapter::ForwardAuth),
        summary: PROXY_SUMMARY,
        steps: &["Add to a site block. Replace `127.0.0.1:8080` with your application, and reload Caddy."],
    },
    Program {
        name: "Traefik",
        page: PROXIES_PAGE,
        adapter: Some(Adapter::ForwardAuth),
        summary: PROXY_SUMMARY,
        steps: &["Add this middleware to your routers. Traefik can log the address with its key, so protect its log."],
    },
    Program {
        name: "Envoy",
        page: PROXIES_PAGE,
        adapter: Some(Adapter::Envoy),
        summary: PROXY_SUMMARY,
        steps: &[
            "Add to `clusters`.",
            "Add to `http_filters`, before the router, and restart Envoy.",
        ],
    },
    Program {
        name: "FreeRADIUS",
        page: include_str!("../../../docs/freeradius.md"),
        adapter: Some(Adapter::FreeRadius),
        summary: "PAP and EAP-TTLS with PAP",
        steps: &[
            "Install `freeradius-rest`, and write this to `mods-enabled/portcullis`. Add `portcullis` to the section `authorize` of your virtual server, and restart FreeRADIUS.",
        ],
    },
];

impl Program {
    pub(super) fn find(slug: &str) -> Option<&'static Self> {
        PROGRAMS.iter().find(|program| program.slug() == slug)
    }

    /// The name of the program in URLs.
    pub(super) fn slug(&self) -> String {
        self.name.to_lowercase()
    }

    /// The listener of its logins.
    pub(super) fn listener(&self) -> &'static str {
        self.adapter.map_or("nats", Adapter::name)
    }

    /// Whether the program asks about topics.
    pub(super) fn is_broker(&self) -> bool {
        !matches!(
            self.adapter,
            Some(Adapter::ForwardAuth | Adapter::Envoy | Adapter::FreeRadius)
        )
    }

    pub(super) fn max_addresses(&self) -> usize {
        if self.adapter == Some(Adapter::Mosquitto) {
            MAX_MOSQUITTO_ADDRESSES
        } else {
            1
        }
    }

    /// What else the program needs if the port has TLS.
    pub(super) fn tls_advice(&self) -> &'static str {
        match self.adapter {
            Some(Adapter::Mosquitto) => {
                "If the certificate of the nodes is from your own CA, also set `plugin_opt_ca_file`."
            }
            Some(Adapter::Envoy) => {
                "The port has TLS, so also give the cluster a `transport_socket` with the CA of the nodes."
            }
            _ => "The port has TLS, so also let the program check the certificate of the nodes against their CA.",
        }
    }

    /// The lines of each step.
    pub(super) fn lines(&self, addresses: &[AdapterAddress], key: &str) -> Vec<String> {
        let headings = [Some(self.name), Some("Configure")];
        let section = self
            .page
            .split("\n## ")
            .find(|section| headings.contains(&section.lines().next()));
        let blocks = section
            .unwrap_or_default()
            .split("```")
            .skip(1)
            .step_by(2)
            .take(self.steps.len());
        let without_language = blocks
            .filter_map(|block| block.split_once('\n'))
            .map(|(_, lines)| lines);
        without_language
            .map(|lines| fill_in(lines, addresses).replace(KEY_PLACEHOLDER, key))
            .collect()
    }
}

/// Replaces the default address in each of its notations.
fn fill_in(lines: &str, addresses: &[AdapterAddress]) -> String {
    let Some(first @ AdapterAddress { has_tls, host, port }) = addresses.first() else {
        return lines.to_owned();
    };
    let urls: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let go_auth_tls = if *has_tls { "\nauth_opt_http_with_tls true" } else { "" };
    let envoy_type = if first.ip().is_none() {
        "\n  type: STRICT_DNS"
    } else {
        ""
    };
    let envoy_host = if host.starts_with('[') {
        host.replace(['[', ']'], "\"")
    } else {
        host.clone()
    };
    let notations = [
        ("http://127.0.0.1:7603", urls.join(" ")),
        (
            "http://portcullis:pck_…@127.0.0.1:7603",
            format!("{}://portcullis:pck_…@{host}:{port}", first.scheme()),
        ),
        (
            "@127.0.0.1\nauth_opt_http_port 7603",
            format!("@{host}\nauth_opt_http_port {port}{go_auth_tls}"),
        ),
        (
            "forward_auth 127.0.0.1:7603",
            format!("forward_auth {}", first.to_string().trim_start_matches("http://")),
        ),
        (
            "address: 127.0.0.1, port_value: 7603",
            format!("address: {envoy_host}, port_value: {port}"),
        ),
        ("- name: portcullis\n", format!("- name: portcullis{envoy_type}\n")),
    ];
    notations
        .iter()
        .fold(lines.to_owned(), |lines, (default, own)| lines.replace(default, own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_adapter_has_a_program_with_the_lines_of_the_manual() {
        assert!(
            Adapter::ALL
                .iter()
                .all(|adapter| PROGRAMS.iter().any(|program| program.adapter == Some(*adapter)))
        );
        let own = AdapterAddress::parse("https://auth.example:8443").unwrap();
        for program in &PROGRAMS {
            let documented = program.lines(&[AdapterAddress::default()], KEY_PLACEHOLDER);
            assert_eq!(documented.len(), program.steps.len(), "{}", program.name);
            assert!(
                documented.iter().all(|lines| program.page.contains(lines)),
                "{documented:?}"
            );
            let lines = program.lines(std::slice::from_ref(&own), "pck_a_b").concat();
            let lines: String = lines.lines().filter(|line| !line.starts_with('#')).collect();
            let has_own = ["auth.example", "8443", "pck_a_b"]
                .iter()
                .all(|part| lines.contains(part));
            assert!(has_own || program.adapter.is_none(), "{lines}");
            assert!(
                !["7603", "pck_…", "http://auth", "http://portcullis"]
                    .iter()
                    .any(|part| lines.contains(part)),
                "{lines}"
            );
        }
    }

    #[test]
    fn the_example_for_compose_has_the_same_lines() {
        let nodes = [1, 2, 3].map(|node| AdapterAddress::parse(&format!("http://node{node}:7603")).unwrap());
        let lines = &Program::find("mosquitto").unwrap().lines(&nodes, KEY_PLACEHOLDER)[1];
        let example = include_str!("../../../deploy/docker/mosquitto.example.conf");
        assert!(
            lines
                .lines()
                .all(|line| line.starts_with('#') || example.lines().any(|other| other == line)),
            "{lines}"
        );
    }
}
