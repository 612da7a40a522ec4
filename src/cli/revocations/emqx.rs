//! Lists and disconnects the clients of EMQX.

use portcullis_client::pb::v1::ConnectedClient;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::http_api::{BrokerError, CloseOutcome, CloseRequest, HttpApi};
use super::listing::{ClientPage, ListedClient, PAGE_SIZE, earliest_login, text_at};

/// A cache in which EMQX keeps the answers for all its clients. From 6.2 on, both are on by default.
struct NodeCache {
    path: [&'static str; 2],
    /// Where the response has the switch.
    pointer: &'static str,
    key: &'static str,
    effect: &'static str,
}

const NODE_CACHES: [NodeCache; 2] = [
    NodeCache {
        path: ["authentication", "settings"],
        pointer: "/node_cache/enable",
        key: "authentication_settings.node_cache.enable",
        effect: "EMQX caches logins, so a revoked client can log in again",
    },
    NodeCache {
        path: ["authorization", "node_cache"],
        pointer: "/enable",
        key: "authorization.node_cache.enable",
        effect: "EMQX caches rights across connections, so a revoked client can keep its topics",
    },
];

/// Returns a warning for each cache that undoes a revocation.
pub(super) async fn restrictions(api: &HttpApi) -> Result<Vec<String>, BrokerError> {
    let mut warnings = Vec::new();
    for cache in NODE_CACHES {
        let settings = match api.get(&cache.path, &[]).await {
            // EMQX before 5.9 has no such cache.
            Err(error) if error.has_status(&[StatusCode::NOT_FOUND, StatusCode::BAD_REQUEST]) => continue,
            response => response?,
        };
        if settings
            .pointer(cache.pointer)
            .is_some_and(|switch| switch == true || switch == "true")
        {
            warnings.push(format!(
                "{}. Add `{} = false` to emqx.conf, and restart EMQX.",
                cache.effect, cache.key
            ));
        }
    }
    Ok(warnings)
}

/// One page of all clients, or of those with a user name.
pub(super) async fn clients(api: &HttpApi, username: Option<&str>, page: u64) -> Result<ClientPage, BrokerError> {
    let number = page.to_string();
    let size = PAGE_SIZE.to_string();
    let mut query = vec![("page", number.as_str()), ("limit", size.as_str())];
    if let Some(username) = username {
        query.push(("username", username));
    }
    let response = api.get(&["clients"], &query).await?;
    let items = api.array(&response, "data")?;
    Ok(ClientPage {
        clients: items.iter().filter_map(connected_client).collect(),
        has_more: items.len() == PAGE_SIZE,
    })
}

pub(super) async fn client_with_id(api: &HttpApi, id: &str) -> Result<ClientPage, BrokerError> {
    let mut page = ClientPage::default();
    match api.get(&["clients", id], &[]).await {
        Ok(item) => page.clients.extend(connected_client(&item)),
        Err(error) if error.has_status(&[StatusCode::NOT_FOUND]) => {}
        Err(error) => return Err(error),
    }
    Ok(page)
}

fn connected_client(item: &Value) -> Option<ListedClient> {
    // EMQX also lists the sessions of offline clients. A kick would delete such a session with its queued messages.
    if item.get("connected") == Some(&Value::Bool(false)) {
        return None;
    }
    let handle = item.get("clientid")?.as_str()?.to_owned();
    let client = ConnectedClient {
        listener: text_at(item, "/listener"),
        namespace: text_at(item, "/client_attrs/tns"),
        username: text_at(item, "/username"),
        client_id: handle.clone(),
        peer_host: text_at(item, "/ip_address"),
        connected_at: connected_at_ms(item).map(earliest_login),
        ticket: text_at(item, "/client_attrs/portcullis"),
        ..ConnectedClient::default()
    };
    Some(ListedClient { handle, client })
}

fn connected_at_ms(item: &Value) -> Option<u64> {
    let value = item.get("connected_at")?;
    let Some(date) = value.as_str() else {
        return value.as_u64();
    };
    let time: jiff::Timestamp = date.parse().ok()?;
    u64::try_from(time.as_millisecond()).ok()
}

pub(super) async fn close(api: &HttpApi, client_ids: &[String]) -> CloseOutcome {
    let requests = client_ids.chunks(PAGE_SIZE).map(|ids| CloseRequest {
        request: api
            .request(Method::POST, &["clients", "kickout", "bulk"], &[])
            .header("content-type", "application/json")
            .body(json!(ids).to_string()),
        clients: ids.len(),
        may_be_gone: false,
    });
    api.close_all(requests).await
}
