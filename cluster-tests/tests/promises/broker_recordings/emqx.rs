//! The logins and topic questions of EMQX 5.8.9 and 6.2.0, each with the ticket of its own login.

use std::collections::HashMap;

use anyhow::Result;
use cluster_tests::calls::{create_authenticator, create_user, set_rules};
use serde_json::{Value, json};

use super::{FleetNode, recording, renew_token};

const ODD_NAMES: [&str; 4] = ["undefined", "a${b}", "ünï 名", "a\"b\\c"];
const ODD_PASSWORD: &str = "p${username}\"\\";
const TENANTS: &str = "\
authenticator update built_in_database --set namespace_separator=:
rules set --client-id-prefix '${namespace}:' 'allow all ${namespace}/#' 'allow publish id/${clientid}'
rules set --namespace acme 'allow publish id/${clientid}'
user create meter-001 --namespace acme --password-stdin <<< secret-acme
user create u --namespace beta --password-stdin <<< p";

struct Conversation {
    node: FleetNode,
    /// EMQX 6 gives a client its `clientid_override`, and its lines say so.
    applies_override: bool,
    step: String,
    /// The ticket of this run for each recorded one.
    tickets: HashMap<String, Value>,
    has_anonymous: bool,
    /// The requests that have got another result than in the recording.
    differences: Vec<String>,
    count: usize,
}

impl Conversation {
    /// Makes the changes that the operator has made before a step.
    async fn begin(&mut self, step: &str) -> Result<()> {
        step.clone_into(&mut self.step);
        let shell = &self.node.shell;
        match step {
            "cache" => shell.script("user enable meter-002").await,
            "tenants" => shell.script(TENANTS).await,
            "open listener" => {
                shell
                    .script("user create root --superuser --password-stdin <<< r")
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Makes the changes that the operator has made within a step.
    async fn prepare(&mut self, request: &Value, expected: &Value) -> Result<()> {
        let shell = &self.node.shell;
        let own_topic = request["topic"]
            .as_str()
            .and_then(|topic| topic.strip_prefix("data/east/meter-002/"));
        if request["username"] == "meter-002" && matches!(own_topic, Some("lwt" | "b")) {
            shell.script("user disable meter-002").await?;
        }
        if self.step == "anonymous" && expected["result"] == "allow" && !self.has_anonymous {
            self.has_anonymous = true;
            create_authenticator(&self.node.cluster.client(1).await?, json!({"mechanism": "anonymous"})).await?;
            shell
                .script("rules set --group anonymous 'allow subscribe tariffs/#' 'allow publish guest/${clientid}'")
                .await?;
        }
        Ok(())
    }

    async fn replay(&mut self, recorded: &Value) -> Result<()> {
        let mut request = recorded["request"].clone();
        let expected = &recorded["response"];
        self.prepare(&request, expected).await?;
        renew_token(&mut request)?;
        if self.applies_override && request.get("password").is_some() {
            request["applies_override"] = json!("true");
        }
        if let Some(ticket) = request["ticket"].as_str().filter(|ticket| ticket.contains('/')) {
            // The recording lacks one login, and a login that is denied now has no questions.
            let Some(own) = self.tickets.get(ticket) else {
                return Ok(());
            };
            request["ticket"] = own.clone();
        }

        let sent = self
            .node
            .post(recorded)?
            .bearer_auth(self.node.shell.key())
            .json(&request);
        let response: Value = sent.send().await?.error_for_status()?.json().await?;
        self.count += 1;
        if response["result"] != expected["result"] {
            let subject = request.get("topic").unwrap_or(&request["clientid"]);
            self.differences
                .push(format!("{}: {subject} {}", self.step, response["result"]));
        } else if let Some(ticket) = expected["client_attrs"]["portcullis"].as_str() {
            self.tickets
                .insert(ticket.to_owned(), response["client_attrs"]["portcullis"].clone());
            for field in [
                "/client_attrs/site",
                "/client_attrs/tns",
                "/clientid_override",
                "/is_superuser",
            ] {
                assert_eq!(response.pointer(field), expected.pointer(field), "{request}");
            }
        }
        Ok(())
    }
}

/// Returns the differences from the recording.
async fn replay_all(file: &str, applies_override: bool) -> Result<Vec<String>> {
    let node = FleetNode::start().await?;
    let client = node.cluster.client(1).await?;
    for name in ODD_NAMES {
        create_user(&client, name, ODD_PASSWORD).await?;
    }
    set_rules(&client, "", &["allow publish t/#"]).await?;
    let mut conversation = Conversation {
        node,
        applies_override,
        step: String::new(),
        tickets: HashMap::new(),
        has_anonymous: false,
        differences: Vec::new(),
        count: 0,
    };
    for line in recording(file)? {
        match line["step"].as_str() {
            Some(step) => conversation.begin(step).await?,
            None => conversation.replay(&line).await?,
        }
    }
    assert!(conversation.count > 160, "{}", conversation.count);
    conversation.node.cluster.passed()?;
    Ok(conversation.differences)
}

/// Release 0.3.0 dropped the will of a client whose token had expired.
const WILL: &str = r#"far expiry: "data/east/meter-009/lwt" "allow""#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emqx_6_gets_the_recorded_results() -> Result<()> {
    assert_eq!(replay_all("emqx-6.2/tickets.ndjson", true).await?, [WILL]);
    Ok(())
}

/// EMQX 5 keeps the ID that a client has sent, so an override no longer excuses the ID of another tenant.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emqx_5_gets_the_recorded_results_unless_an_override_has_hidden_a_foreign_id() -> Result<()> {
    let foreign = r#"override: "beta:1" "deny""#;
    let bare = r#"override: "zz" "deny""#;
    let expected = [WILL, foreign, bare, bare, foreign, bare, bare];
    assert_eq!(replay_all("emqx-5.8/http/tickets.ndjson", false).await?, expected);
    Ok(())
}
