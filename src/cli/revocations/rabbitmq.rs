//! Lists and closes the connections of RabbitMQ, and finds out what its management API does not allow.

use std::net::{IpAddr, SocketAddr};

use portcullis_client::pb::v1::ConnectedClient;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::http_api::{BrokerError, CloseOutcome, CloseRequest, HttpApi};
use super::listing::{ClientPage, ListedClient, PAGE_SIZE, earliest_login, text_at};

const COLUMNS: &str = "name,user,peer_host,connected_at,client_id,client_properties";
const NO_ADMINISTRATOR: &str = "RabbitMQ does not let this account close the connections of other users, so revoked clients \
    stay connected. Give the account the tag `administrator`.";
const NO_METRICS: &str = "RabbitMQ lists connections without their client IDs and times, because its metrics are off. A client \
    stays connected if it is revoked by its client ID, or if its password is replaced in a namespace or while this command is \
    stopped. Set `management_agent.disable_metrics_collector` and `management.disable_stats` to false.";

/// RabbitMQ has two tables of connections.
#[derive(Clone, Copy)]
pub(super) enum ConnectionTable {
    /// This table has all columns, but gets a connection only after some seconds. If metrics are off, RabbitMQ uses the other one.
    Metrics,
    /// This table has each connection at once, but only with its name and its user.
    Tracking,
}

impl ConnectionTable {
    fn query<'a>(self) -> Vec<(&'a str, &'a str)> {
        match self {
            Self::Metrics => Vec::new(),
            Self::Tracking => vec![("disable_stats", "true")],
        }
    }
}

/// Returns a warning for each restriction of this RabbitMQ.
pub(super) async fn restrictions(api: &HttpApi) -> Result<Vec<String>, BrokerError> {
    let mut warnings = Vec::new();
    if lacks_administrator_tag(&api.get(&["whoami"], &[]).await?) {
        warnings.push(NO_ADMINISTRATOR.to_owned());
    }
    let overview = api.get(&["overview"], &[]).await?;
    if overview.get("disable_stats") == Some(&Value::Bool(true)) {
        warnings.push(NO_METRICS.to_owned());
    }
    Ok(warnings)
}

fn lacks_administrator_tag(account: &Value) -> bool {
    match account.get("tags") {
        Some(Value::Array(tags)) => tags.iter().all(|tag| tag != "administrator"),
        // Older versions join the tags.
        Some(Value::String(tags)) => tags.split(',').all(|tag| tag != "administrator"),
        _ => false,
    }
}

pub(super) async fn clients(api: &HttpApi, table: ConnectionTable, page: u64) -> Result<ClientPage, BrokerError> {
    let number = page.to_string();
    let size = PAGE_SIZE.to_string();
    let mut query = table.query();
    query.extend([
        ("page", number.as_str()),
        ("page_size", size.as_str()),
        ("columns", COLUMNS),
    ]);
    let response = api.get(&["connections"], &query).await?;
    let items = api.array(&response, "items")?;
    let page_count = response.get("page_count").and_then(Value::as_u64);
    Ok(ClientPage {
        clients: items.iter().map(connected_client).collect(),
        has_more: items.len() == PAGE_SIZE && page_count.is_none_or(|count| page < count),
    })
}

fn connected_client(item: &Value) -> ListedClient {
    let handle = text_at(item, "/name");
    let mut client = ConnectedClient {
        username: text_at(item, "/user"),
        client_id: text_at(item, "/client_id"),
        peer_host: text_at(item, "/peer_host"),
        connected_at: item.get("connected_at").and_then(Value::as_u64).map(earliest_login),
        ..ConnectedClient::default()
    };
    if client.client_id.is_empty() {
        client.client_id = text_at(item, "/client_properties/client_id");
    }
    if client.peer_host.parse::<IpAddr>().is_err()
        && let Some(peer) = peer_in_name(&handle)
    {
        client.peer_host = peer.ip().to_string();
    }
    ListedClient { handle, client }
}

/// A connection has a name like `[2001:db8::7]:20021 -> [2001:db8::1]:1883`.
fn peer_in_name(name: &str) -> Option<SocketAddr> {
    let (peer, _) = name.split_once(" -> ")?;
    peer.parse().ok()
}

pub(super) async fn close(api: &HttpApi, table: ConnectionTable, names: &[String]) -> CloseOutcome {
    let requests = names.iter().map(|name| CloseRequest {
        request: api.request(Method::DELETE, &["connections", name], &table.query()),
        clients: 1,
        may_be_gone: true,
    });
    api.close_all(requests).await
}

pub(super) async fn close_user(api: &HttpApi, username: &str) -> Result<(), BrokerError> {
    let request = api.request(Method::DELETE, &["connections", "username", username], &[]);
    match api.send(request).await {
        Ok(_) => Ok(()),
        // Versions before 3.10.8 do not have this path.
        Err(error) if error.has_status(&[StatusCode::METHOD_NOT_ALLOWED, StatusCode::NOT_FOUND]) => {
            close_each_connection_of(api, username).await
        }
        Err(error) => Err(error),
    }
}

async fn close_each_connection_of(api: &HttpApi, username: &str) -> Result<(), BrokerError> {
    let mut names = Vec::new();
    for number in 1.. {
        let page = clients(api, ConnectionTable::Tracking, number).await?;
        let of_user = page
            .clients
            .into_iter()
            .filter(|listed| listed.client.username == username);
        names.extend(of_user.map(|listed| listed.handle));
        if !page.has_more {
            break;
        }
    }
    let outcome = close(api, ConnectionTable::Tracking, &names).await;
    outcome.last_error.map_or(Ok(()), Err)
}
