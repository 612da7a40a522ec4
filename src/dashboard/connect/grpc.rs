//! The steps for a service that calls gRPC.

use axum::response::Response;
use maud::html;

use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{copyable, with_code};
use crate::web::request::Session;

/// The tests of failover run the example with this file.
const SERVICE_CONFIG: &str = include_str!("../../../examples/python/service_config.json");

/// `GET /connect/grpc`.
pub(crate) async fn page(session: Session) -> Response {
    let nodes = session.admin().list_nodes().nodes;
    let addresses: Vec<_> = nodes.iter().map(|node| node.member.api_address.as_str()).collect();
    let command = format!(
        "grpcurl -cacert ca.pem -H \"authorization: Bearer $PORTCULLIS_API_KEY\" \\\n  \
         -d '{{\"username\": \"USER\", \"password_text\": \"PASSWORD\"}}' \\\n  \
         '{}' portcullis.v1.Login/Authenticate",
        addresses.first().unwrap_or(&"").replace('\'', "")
    );
    let body = html! {
        ol.guide role="list" {
            li.stack {
                h2 { "Create a key" }
                p { (with_code("The role `client` checks logins and topics. A service that also changes users needs `editor`.")) }
                (copyable("key-command", "Command for a key", "portcullis operator create my-service --role client"))
            }
            li.stack {
                h2 { "Try a login" }
                p { (with_code("If the nodes have no TLS, write `-plaintext` in place of `-cacert ca.pem`.")) }
                (copyable("client", "Test command", &command))
            }
            li.stack {
                h2 { "Use all nodes" }
                p { "Give your client these addresses, or one DNS name that has them all." }
                (copyable("addresses", "Addresses", &addresses.join(",")))
                p { "With this service config, gRPC avoids a node without a quorum, and retries at another one." }
                (copyable("service-config", "Service config", SERVICE_CONFIG))
                p { (with_code("Set `fail_if_undecided` in each login, and a new `request_id` in each change. The manual's page “Call it from your service” has programs in Python, Go and Rust, which also go on while no node has a quorum.")) }
            }
        }
    };
    let page = DashboardPage::new(Section::Connect, "Connect a gRPC service", body);
    session.page(page.breadcrumbs([("/connect", "Connect a broker")]))
}
