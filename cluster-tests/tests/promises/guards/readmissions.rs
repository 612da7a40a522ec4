//! Admits returning devices as the Mosquitto plugin does: by an earlier response, unless a poll reports a change that concerns it
//! and does not renew it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::ways::Site;

struct Readmission {
    request: Value,
    response: Value,
}

/// The readmissions of one broker, by client ID.
#[derive(Clone, Default)]
pub(super) struct Readmissions(Arc<Mutex<HashMap<String, Readmission>>>);

impl Readmissions {
    pub(super) async fn log_in(&self, site: &Site, mut request: Value) -> Result<Value> {
        request["wants_lease"] = json!(true);
        request["wants_readmission"] = json!(true);
        let client_id = request["client_id"].as_str().unwrap_or_default().to_owned();
        let earlier = self.0.lock().unwrap().remove(&client_id);
        let response = match earlier {
            Some(earlier) if earlier.request == request && earlier.holds(site).await? => earlier.response,
            _ => site.post_json("mosquitto/login", &request).await?,
        };
        if response["readmission"].is_object() {
            let response = response.clone();
            self.0
                .lock()
                .unwrap()
                .insert(client_id, Readmission { request, response });
        }
        Ok(response)
    }

    /// For how long after its login the client may be admitted again.
    pub(super) fn time_of(&self, client_id: &str) -> Option<Duration> {
        let all = self.0.lock().unwrap();
        let millis = all.get(client_id)?.response["readmission"]["for_ms"].as_u64()?;
        Some(Duration::from_millis(millis))
    }
}

impl Readmission {
    async fn holds(&self, site: &Site) -> Result<bool> {
        if is_untouched(site, &self.response["lease"]).await? {
            return Ok(true);
        }
        let mut client = self.request.clone();
        client["password"] = Value::Null;
        client["session"] = self.response["session"].clone();
        client["readmission"] = self.response["readmission"]["note"].clone();
        let poll = json!({"wants_lease": true, "leases": [client]});
        let response = site.post_json("mosquitto/revocations", &poll).await?;
        Ok(response["leases"][0]["readmission"].is_object())
    }
}

async fn is_untouched(site: &Site, lease: &Value) -> Result<bool> {
    let poll = json!({"after": lease["revision"], "wants_lease": true});
    let changes = site.post_json("mosquitto/revocations", &poll).await?["changes"].take();
    let (Some(changed), Some(own)) = (changes["buckets"].as_array(), lease["buckets"].as_array()) else {
        return Ok(false);
    };
    Ok(changes["epoch"] == lease["epoch"] && !own.iter().any(|bucket| changed.contains(bucket)))
}
