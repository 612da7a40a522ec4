//! Makes each change through each interface, and returns its warnings and its receipt.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::calls::message;
use portcullis::wire::pb::v1 as pb;
use serde_json::{Value, json};

use super::device::{Device, Kind, NEW_PASSWORD, OLD_PASSWORD, OTHER_USER};
use super::{Change, Fleet};

const PAST: &str = "2020-01-01T00:00:00Z";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interface {
    Grpc,
    CommandLine,
    Bulk,
    Import,
    Apply,
    Dashboard,
    EmqxApi,
}

pub(super) struct Response {
    pub(super) warnings: String,
    /// `None` without a receipt.
    pub(super) receipt_holds: Option<bool>,
}

impl Interface {
    pub(super) const ALL: [Self; 7] = [
        Self::Grpc,
        Self::CommandLine,
        Self::Bulk,
        Self::Import,
        Self::Apply,
        Self::Dashboard,
        Self::EmqxApi,
    ];

    pub(super) fn has(self, change: Change) -> bool {
        match self {
            Self::Bulk => change != Change::Ban,
            Self::Import => !matches!(change, Change::Ban | Change::Delete),
            Self::EmqxApi => change != Change::EndOverlap,
            _ => true,
        }
    }

    pub(super) async fn send(self, fleet: &Fleet, device: &Device, change: Change) -> Result<Response> {
        let line = match self {
            Self::Grpc => return grpc(fleet, device, change).await,
            Self::Dashboard => return dashboard(fleet, device, change).await,
            Self::EmqxApi => return emqx_api(fleet, device, change).await,
            Self::CommandLine => single_command(device, change),
            Self::Bulk => bulk_command(fleet, device, change),
            Self::Import => format!("user import - {} <<< {}", options(device), rows(device, change)),
            Self::Apply => apply_command(fleet, device, change)?,
        };
        let mut output = fleet.shell.run(&line).await?;
        let mut has_receipt = line.contains("--wait");
        // `user update` of release 0.4.0 has no receipt.
        if output.status.code() == Some(2) && std::env::var_os("PORTCULLIS_TEST_PROGRAM").is_some() {
            output = fleet.shell.run(&line.replace("--wait", "")).await?;
            has_receipt = false;
        }
        ensure!(matches!(output.status.code(), Some(0 | 4)), "{line}: {output:?}");
        let errors = String::from_utf8(output.stderr)?;
        let is_warning = |line: &&str| {
            (line.starts_with("warning") && !line.contains("--sync makes")) || line.contains("Connections stay")
        };
        Ok(Response {
            warnings: errors.lines().filter(is_warning).collect(),
            receipt_holds: has_receipt.then_some(output.status.success()),
        })
    }
}

async fn grpc(fleet: &Fleet, device: &Device, change: Change) -> Result<Response> {
    let mut users = fleet.client.users();
    let response = match change {
        Change::Delete if device.includes_twins => {
            let request: pb::DeleteUserRequest = message(device.key())?;
            json!(users.delete_with_twins(request).await?.get_ref())
        }
        Change::Delete => json!(
            users
                .delete(message::<pb::DeleteUserRequest>(device.key())?)
                .await?
                .get_ref()
        ),
        Change::Ban => {
            let request = json!({"namespace": device.namespace, "bans": [{"kind": "USERNAME", "value": device.name}]});
            let added = fleet
                .client
                .bans()
                .add(message::<pb::AddBansRequest>(request)?)
                .await?
                .into_inner();
            json!({"revision": added.revision, "warnings": added.warnings, "claim": {"bans": added.bans}})
        }
        _ => {
            let field = match change {
                Change::Disable => "disabled",
                Change::Expire => "expires_at",
                Change::NewPassword => "password",
                Change::EndOverlap => "old_password_until",
                _ => "groups",
            };
            let mut request = json!({"user": device.key(), "password": {"password": NEW_PASSWORD}});
            request["user"]["disabled"] = json!(true);
            request["user"]["expiresAt"] = json!(PAST);
            request["user"]["groups"] = json!(change.groups());
            let mut request: pb::UpdateUserRequest = message(request)?;
            request.update_mask.get_or_insert_default().paths.push(field.to_owned());
            if device.includes_twins {
                json!(users.update_with_twins(request).await?.get_ref())
            } else {
                json!(users.update(request).await?.get_ref())
            }
        }
    };
    let request = json!({"revision": response["revision"], "claim": response["claim"]});
    let receipt = users.get_receipt(message::<pb::GetReceiptRequest>(request)?).await?;
    Ok(Response {
        warnings: response["warnings"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect(),
        receipt_holds: Some(receipt.get_ref().exceptions.is_empty()),
    })
}

fn namespace_option(device: &Device) -> String {
    match device.namespace {
        "" => String::new(),
        namespace => format!("--namespace {namespace}"),
    }
}

fn options(device: &Device) -> String {
    let twins = if device.includes_twins { "--twins" } else { "" };
    format!(
        "{twins} --authenticator {} {}",
        device.database,
        namespace_option(device)
    )
}

fn single_command(device: &Device, change: Change) -> String {
    let user = format!("{} {} --wait", device.name, options(device));
    match change {
        Change::Delete => format!("user delete {user}"),
        Change::Disable => format!("user disable {user}"),
        Change::Expire => format!("user update {user} --expires-at {PAST}"),
        Change::NewPassword => format!("user update {user} --password-stdin <<< {NEW_PASSWORD}"),
        Change::EndOverlap => format!("user update {user} --end-overlap"),
        Change::QuarantineFirst => format!("user update {user} --add-group quarantine --first"),
        Change::QuarantineLast => format!("user update {user} --group meters --group quarantine"),
        Change::Ordinary => format!("user update {user} --add-group beta"),
        Change::Ban => format!("ban add --username {} {} --wait", device.name, namespace_option(device)),
    }
}

fn bulk_command(fleet: &Fleet, device: &Device, change: Change) -> String {
    let action = match change {
        Change::Delete => "delete",
        Change::Disable => "disable",
        Change::Expire => &format!("set-expiry {PAST}"),
        Change::NewPassword => &format!(
            "rotate --overlap 0s --passwords {}",
            fleet.folder.path().join(&device.name).display()
        ),
        Change::EndOverlap => "end-overlap",
        Change::QuarantineFirst => "add-group quarantine --first",
        Change::QuarantineLast => "add-group quarantine",
        Change::Ordinary => "add-group beta",
        Change::Ban => unreachable!(),
    };
    format!(
        "user bulk {action} {} --yes --wait --names - <<< {}",
        options(device),
        device.name
    )
}

/// A file with the user as it is after the change. For a deletion, it has only another user.
fn rows(device: &Device, change: Change) -> Value {
    let mut row = json!({
        "user_id": if change == Change::Delete { OTHER_USER } else { &device.name },
        "namespace": device.namespace,
        "is_superuser": device.kind == Kind::Superuser,
        "disabled": change == Change::Disable,
        "expires_at": if change == Change::Expire { PAST } else { "" },
        "groups": change.groups(),
    });
    if device.kind != Kind::Certificate {
        row["password"] = json!(if change.is_of_password() {
            NEW_PASSWORD
        } else {
            OLD_PASSWORD
        });
    }
    json!([row])
}

fn apply_command(fleet: &Fleet, device: &Device, change: Change) -> Result<String> {
    let mut chain = fleet.chain();
    if change == Change::Ban {
        let mut ban = json!({"username": device.name});
        if !device.namespace.is_empty() {
            ban["namespace"] = json!(device.namespace);
        }
        chain["bans"] = json!(fleet.write("bans.ndjson", &ban)?);
    } else {
        let place = if device.kind == Kind::Certificate { 2 } else { 0 };
        let file = fleet.write("users.json", &rows(device, change))?;
        let on_conflict = if change == Change::Delete { "merge" } else { "replace" };
        chain["authenticators"][place]["users"] = json!([{"file": file, "on_conflict": on_conflict}]);
        if device.includes_twins {
            chain["authenticators"][place]["users"][0]["twins"] = json!(true);
        }
    }
    let sync = if change == Change::Delete { "--sync" } else { "" };
    Ok(format!("apply --yes {sync} -f {}", fleet.write("chain.yaml", &chain)?))
}

async fn dashboard(fleet: &Fleet, device: &Device, change: Change) -> Result<Response> {
    let user = format!("/authenticators/{}/users/{}", device.database, device.name);
    let member = format!("{}/{}", device.database, device.name);
    let groups = change.groups().join(", ");
    let (path, mut fields) = match change {
        Change::Delete => (format!("{user}/delete"), vec![]),
        Change::Disable => (format!("{user}/disabled"), vec![("disabled", "true")]),
        Change::Expire => (user, vec![("expires_at", PAST)]),
        Change::NewPassword => (user, vec![("password", NEW_PASSWORD)]),
        Change::EndOverlap => (format!("{user}/end-rotation"), vec![]),
        Change::QuarantineFirst => (
            "/groups/membership".to_owned(),
            vec![("group", "quarantine"), ("member", &member)],
        ),
        Change::QuarantineLast | Change::Ordinary => (user, vec![]),
        Change::Ban => (
            "/bans/new".to_owned(),
            vec![("value", &*device.name), ("namespace", device.namespace)],
        ),
    };
    fields.push(("scope", if device.includes_twins { "all" } else { "one" }));
    fields.push(("groups", &groups));
    if device.kind == Kind::Superuser {
        fields.push(("is_superuser", "on"));
    }
    let page = fleet
        .editor
        .post(&format!("{path}?namespace={}", device.namespace), &fields)
        .await?;
    let (_, cookie) = page
        .flash
        .split_once('=')
        .with_context(|| format!("{path}: {}", page.status))?;
    let flash: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(cookie)?)?;
    let text = flash["text"].as_str().context("no text")?;
    Ok(Response {
        warnings: if flash["is_warning"] == true { text } else { "" }.to_owned(),
        receipt_holds: text.contains("1 of 1 node").then(|| text.contains("node refuses")),
    })
}

async fn emqx_api(fleet: &Fleet, device: &Device, change: Change) -> Result<Response> {
    let database = format!("{}/api/v5/authentication/{}", fleet.url, device.database);
    let query = match device.namespace {
        "" => String::new(),
        namespace => format!("ns={namespace}"),
    };
    let twins = if device.includes_twins { "/with_twins" } else { "" };
    let user = format!("{database}/users/{}{twins}?{query}", device.name);
    let http = &fleet.http;
    let request = match change {
        Change::Delete => http.delete(user),
        Change::NewPassword => http.put(user).body(json!({"password": NEW_PASSWORD}).to_string()),
        Change::Ban => http
            .post(format!("{}/api/v5/banned?{query}", fleet.url))
            .body(json!({"as": "username", "who": device.name}).to_string()),
        _ => http
            .post(format!("{database}/import_users{twins}?type=plain&{query}"))
            .body(rows(device, change).to_string()),
    };
    let response = request
        .bearer_auth(fleet.shell.key())
        .send()
        .await?
        .error_for_status()?;
    let headers = response.headers().get_all("warning");
    Ok(Response {
        warnings: headers.iter().filter_map(|header| header.to_str().ok()).collect(),
        receipt_holds: None,
    })
}
