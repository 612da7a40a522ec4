//! The made-up client about which a test of the settings asks.

use portcullis_model::auth::{Access, Action, Credentials, ProviderError, RequestedNamespace, Secret};

use super::Lookup;
use crate::lookups::template::Placeholder;

pub(crate) const TEST_CLIENT: &str = "portcullis-test";
/// The topic lacks the client's name, which a usual rule would allow.
const TEST_TOPIC: &str = "made-up/topic";

/// A client with this name for each input of a lookup, and with a random password.
pub(crate) fn made_up_client(lookup: &impl Lookup, name: &str) -> Credentials {
    let name = || name.to_owned();
    let attributes = lookup.inputs().into_iter().filter_map(|input| match input {
        Placeholder::ClientAttr(attribute) => Some((attribute, name())),
        _ => None,
    });
    Credentials {
        listener: name(),
        client_id: name(),
        username: name(),
        password: Some(Secret::new(uuid::Uuid::new_v4().to_string())),
        peer_host: "127.0.0.1".to_owned(),
        peer_port: 49152,
        cert_common_name: name(),
        cert_subject: format!("CN={TEST_CLIENT}"),
        zone: name(),
        namespace: RequestedNamespace {
            name: name(),
            is_from_key: false,
        },
        client_attrs: attributes.collect(),
        access: Some(Box::new(Access {
            qos: Some(0),
            retain: Some(false),
            ..Access::new(Action::Publish, TEST_TOPIC)
        })),
        ..Credentials::default()
    }
}

pub(crate) async fn look_up_test_client<L: Lookup>(lookup: &L) -> Result<L::Output, ProviderError> {
    let client = made_up_client(lookup, TEST_CLIENT);
    lookup.look_up(&client).await.map_err(|error| {
        let why = format!("looking up the made-up client `{TEST_CLIENT}` failed: {}", error.detail);
        ProviderError::new(error.reason, why)
    })
}
