//! The ways in which a broker, a proxy, a service or an operator asks about a client.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::Cluster;
use cluster_tests::calls::message;
use portcullis::wire::pb::v1;
use portcullis::wire::{Client, Connection};
use portcullis_hash::{ScramClient, ScramHash};
use portcullis_model::auth::{Adapter, covers};
use serde_json::{Value, json};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;

use super::readmissions::Readmissions;
use crate::command_line::shell::Shell;

const SCRAM_METHOD: &str = "SCRAM-SHA-256";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    Api,
    ApiWithoutTicket,
    /// An operator checks a topic of a client that has logged in at VerneMQ.
    Check,
    Emqx,
    EmqxWithoutTicket,
    Envoy,
    /// VerneMQ asks with another key than that of the login.
    Forgotten,
    ForwardAuth,
    FreeRadius,
    GoAuth,
    Mosquitto,
    MosquittoLease,
    /// Mosquitto asks about a session whose client has left, without its ticket and its address.
    MosquittoOffline,
    /// Mosquitto admits a device without a request, where the node has allowed that.
    MosquittoReadmission,
    RabbitMq,
    VerneMq,
}

impl Way {
    pub(super) fn all() -> Vec<Self> {
        let of_adapter = |adapter| -> &[Self] {
            match adapter {
                Adapter::Emqx => &[Self::Emqx, Self::EmqxWithoutTicket],
                Adapter::Envoy => &[Self::Envoy],
                Adapter::ForwardAuth => &[Self::ForwardAuth],
                Adapter::FreeRadius => &[Self::FreeRadius],
                Adapter::GoAuth => &[Self::GoAuth],
                Adapter::Mosquitto => &[
                    Self::Mosquitto,
                    Self::MosquittoLease,
                    Self::MosquittoOffline,
                    Self::MosquittoReadmission,
                ],
                Adapter::RabbitMq => &[Self::RabbitMq],
                Adapter::VerneMq => &[Self::VerneMq, Self::Forgotten],
            }
        };
        let mut ways = vec![Self::Api, Self::ApiWithoutTicket, Self::Check];
        ways.extend(Adapter::ALL.into_iter().flat_map(of_adapter));
        ways
    }

    pub(super) const fn asks_about_topics(self) -> bool {
        !matches!(self, Self::Envoy | Self::ForwardAuth | Self::FreeRadius)
    }

    pub(super) const fn sends_address(self) -> bool {
        !matches!(self, Self::GoAuth | Self::RabbitMq)
    }

    pub(super) const fn sends_client_id(self) -> bool {
        !matches!(self, Self::Envoy | Self::ForwardAuth)
    }

    pub(super) const fn sends_certificate(self) -> bool {
        !matches!(
            self,
            Self::ForwardAuth | Self::FreeRadius | Self::GoAuth | Self::RabbitMq
        )
    }

    pub(super) const fn sends_namespace(self) -> bool {
        self.speaks_scram() || matches!(self, Self::Emqx | Self::EmqxWithoutTicket)
    }

    pub(super) const fn speaks_scram(self) -> bool {
        matches!(
            self,
            Self::Api
                | Self::ApiWithoutTicket
                | Self::Mosquitto
                | Self::MosquittoLease
                | Self::MosquittoOffline
                | Self::MosquittoReadmission
        )
    }

    const fn is_api(self) -> bool {
        matches!(self, Self::Api | Self::ApiWithoutTicket)
    }
}

/// What a client sends. Each way leaves out what its program does not pass on.
#[derive(Clone, Debug, Default)]
pub(super) struct Device {
    pub(super) username: String,
    pub(super) password: String,
    pub(super) uses_scram: bool,
    pub(super) certificate: String,
    /// Each way adds its name, so that their clients differ.
    pub(super) client_id: String,
    pub(super) address: String,
    /// The namespace that its broker names.
    pub(super) namespace: String,
}

impl Device {
    pub(super) fn client_id_at(&self, way: Way) -> String {
        format!("{}{way:?}", self.client_id)
    }
}

#[derive(Clone)]
pub(super) struct TestedNode {
    pub(super) admin: Client,
    pub(super) shell: Shell,
    connection: Connection,
    adapters: SocketAddr,
    http: reqwest::Client,
}

/// The brokers of one chain. Their keys are limited to it, which selects it on every way.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) node: TestedNode,
    pub(super) chain: String,
    key: String,
    /// No client logs in with this key.
    other_key: String,
    api: Client,
    pub(super) readmissions: Readmissions,
}

/// A client that has logged in.
pub(super) struct Session {
    pub(super) way: Way,
    site: Site,
    device: Device,
    /// The ticket, or the session of the Mosquitto plugin.
    ticket: String,
}

/// A message of Envoy, of which only the first field matters.
#[derive(prost::Message)]
struct FirstField {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

impl TestedNode {
    pub(super) async fn of(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            admin: cluster.patient_client(1).await?,
            shell: Shell::new(cluster, 1)?,
            connection: cluster.connection(1)?,
            adapters: cluster.node(1)?.adapters,
            http: cluster_tests::http::client()?,
        })
    }

    /// With a namespace, the keys are those of that tenant.
    pub(super) async fn site(&self, chain: &str, namespace: &str) -> Result<Site> {
        let key = self.new_key(chain, namespace).await?;
        let connection = Connection {
            api_key: Some(key.clone()),
            timeout: cluster_tests::TIMEOUT,
            ..self.connection.clone()
        };
        Ok(Site {
            node: self.clone(),
            chain: chain.to_owned(),
            key,
            other_key: self.new_key(chain, namespace).await?,
            api: Client::connect(&connection).await?,
            readmissions: Readmissions::default(),
        })
    }

    async fn new_key(&self, chain: &str, namespace: &str) -> Result<String> {
        let scope = json!({"chain": chain, "namespace": namespace});
        let name = uuid::Uuid::new_v4().simple().to_string();
        let request: v1::CreateOperatorRequest = message(json!({"name": name, "role": "CLIENT", "scope": scope}))?;
        Ok(self.admin.operators().create(request).await?.into_inner().api_key)
    }
}

impl Site {
    /// `None` if the login is denied.
    pub(super) async fn log_in(&self, way: Way, device: &Device) -> Result<Option<Session>> {
        let ticket = if device.uses_scram {
            self.prove_password(way, device).await?
        } else {
            self.send_login(way, device).await?
        };
        Ok(ticket.map(|ticket| Session {
            way,
            site: self.clone(),
            device: device.clone(),
            ticket,
        }))
    }

    /// Returns the ticket of an allowed login, which is empty on the ways that have none.
    async fn send_login(&self, way: Way, device: &Device) -> Result<Option<String>> {
        let mut fields = names(way, device);
        fields["password"] = json!(device.password);
        if way.sends_address() {
            fields["peerhost"] = json!(device.address);
        }
        let is_allowed = match way {
            Way::Api | Way::ApiWithoutTicket => {
                return Ok(ticket_of(&self.call_api(way, device, &json!({})).await?));
            }
            Way::Mosquitto | Way::MosquittoLease | Way::MosquittoOffline => {
                fields["certificate"] = json!(device.certificate);
                return Ok(ticket_of(&self.post_json("mosquitto/login", &fields).await?));
            }
            Way::MosquittoReadmission => {
                fields["certificate"] = json!(device.certificate);
                return Ok(ticket_of(&self.readmissions.log_in(self, fields).await?));
            }
            Way::Emqx | Way::EmqxWithoutTicket => {
                fields["cert_pem"] = json!(device.certificate);
                let answer = self.post_json("emqx/authenticate", &fields).await?;
                return Ok(answer["client_attrs"]["portcullis"].as_str().map(str::to_owned));
            }
            Way::VerneMq | Way::Forgotten | Way::Check => {
                fields["client_cert"] = json!(device.certificate);
                self.call_hook("auth_on_register", &self.key, &fields).await?
            }
            Way::GoAuth => self.post_json("go-auth/user", &fields).await?["ok"] == true,
            Way::RabbitMq => return self.call_rabbitmq("user", &fields).await,
            Way::FreeRadius => {
                let fields = json!({
                    "User-Name": device.username, "User-Password": device.password,
                    "Calling-Station-Id": device.client_id_at(way), "NAS-IP-Address": device.address,
                });
                let response = send(self.post("freeradius/authenticate", &self.key, &fields)).await?;
                response.status().is_success()
            }
            Way::ForwardAuth => {
                let mut request = self.post("forward-auth", &self.key, &json!({}));
                request = request.header("x-forwarded-for", &device.address);
                request = request.header("authorization", basic_authorization(device));
                send(request).await?.status().is_success()
            }
            Way::Envoy => self.call_envoy(device).await?,
        };
        Ok(is_allowed.then(String::new))
    }

    async fn prove_password(&self, way: Way, device: &Device) -> Result<Option<String>> {
        let hash = ScramHash::from_mechanism(SCRAM_METHOD).context("no such mechanism")?;
        let client = ScramClient::new(hash, &device.username, device.password.clone().into());
        let client = client.map_err(anyhow::Error::msg)?;
        let first = self.send_step(way, device, &client.first(), "").await?;
        if first["result"] != "continue" {
            return Ok(ticket_of(&first));
        }
        let challenge = STANDARD.decode(first["auth_data"].as_str().context("no challenge")?)?;
        let proof = client.prove(&challenge).map_err(anyhow::Error::msg)?;
        let exchange = first["exchange"].as_str().context("no exchange")?;
        Ok(ticket_of(&self.send_step(way, device, &proof.message, exchange).await?))
    }

    async fn send_step(&self, way: Way, device: &Device, data: &str, exchange: &str) -> Result<Value> {
        let mut step = json!({"auth_method": SCRAM_METHOD, "auth_data": STANDARD.encode(data), "exchange": exchange});
        if way.is_api() {
            return self.call_api(way, device, &step).await;
        }
        cluster_tests::conformance::merge(&mut step, names(way, device));
        step["peerhost"] = json!(device.address);
        if way == Way::MosquittoReadmission {
            return self.readmissions.log_in(self, step).await;
        }
        self.post_json("mosquitto/login", &step).await
    }

    /// The answer has the form of one to the Mosquitto plugin.
    async fn call_api(&self, way: Way, device: &Device, step: &Value) -> Result<Value> {
        let has_password = !device.uses_scram && !device.password.is_empty();
        let request = v1::AuthenticateRequest {
            username: device.username.clone(),
            client_id: device.client_id_at(way),
            password_text: has_password.then(|| device.password.clone()),
            peer_host: device.address.clone(),
            cert_pem: device.certificate.clone().into(),
            namespace: device.namespace.clone(),
            ..message(step.clone())?
        };
        let response = self.api.login().authenticate(request).await?.into_inner();
        Ok(json!({
            "result": response.decision().as_str_name().to_lowercase(),
            "session": response.ticket,
            "auth_data": STANDARD.encode(&response.auth_data),
            "exchange": STANDARD.encode(&response.exchange),
        }))
    }

    async fn call_envoy(&self, device: &Device) -> Result<bool> {
        let socket = field(1, &field(2, device.address.as_bytes()));
        let source = [field(1, &socket), field(5, device.certificate.as_bytes())].concat();
        let header = [
            field(1, b"authorization"),
            field(2, basic_authorization(device).as_bytes()),
        ]
        .concat();
        let attributes = [field(1, &source), field(4, &field(2, &field(3, &header)))].concat();
        let mut request = tonic::Request::new(FirstField { bytes: attributes });
        request.metadata_mut().insert("x-portcullis-key", self.key.parse()?);

        let channel = Endpoint::new(format!("http://{}", self.node.adapters))?
            .connect()
            .await?;
        let mut grpc = tonic::client::Grpc::new(channel);
        grpc.ready().await?;
        let path = PathAndQuery::from_static("/envoy.service.auth.v3.Authorization/Check");
        let codec = tonic_prost::ProstCodec::<FirstField, FirstField>::default();
        // The status OK has no bytes.
        Ok(grpc.unary(request, path, codec).await?.into_inner().bytes.is_empty())
    }

    async fn call_hook(&self, hook: &str, key: &str, fields: &Value) -> Result<bool> {
        let response = send(self.post("vernemq", key, fields).header("vernemq-hook", hook)).await?;
        let answer: Value = serde_json::from_str(&response.text().await?)?;
        Ok(answer["result"] == "ok")
    }

    /// Returns the tags of an allowed request.
    async fn call_rabbitmq(&self, check: &str, fields: &Value) -> Result<Option<String>> {
        let response = send(self.post(&format!("rabbitmq/{check}"), &self.key, fields)).await?;
        let answer = response.text().await?;
        Ok(answer.strip_prefix("allow").map(|tags| tags.trim().to_owned()))
    }

    pub(super) async fn post_json(&self, path: &str, fields: &Value) -> Result<Value> {
        let response = send(self.post(path, &self.key, fields)).await?;
        Ok(serde_json::from_str(&response.text().await?)?)
    }

    fn post(&self, path: &str, key: &str, fields: &Value) -> reqwest::RequestBuilder {
        let request = self.node.http.post(format!("http://{}/{path}", self.node.adapters));
        request.header("x-portcullis-key", key).body(fields.to_string())
    }
}

impl Session {
    /// A request without a decision is an error.
    pub(super) async fn may_publish(&self, topic: &str) -> Result<bool> {
        let site = &self.site;
        let mut fields = names(self.way, &self.device);
        cluster_tests::conformance::merge(
            &mut fields,
            json!({"action": "publish", "topic": topic, "qos": 0, "retain": false}),
        );
        match self.way {
            Way::Api | Way::ApiWithoutTicket | Way::Check => self.ask_api(topic).await,
            Way::Emqx | Way::EmqxWithoutTicket => {
                fields["peerhost"] = json!(self.device.address);
                if self.way == Way::Emqx {
                    fields["ticket"] = json!(self.ticket);
                }
                Ok(site.post_json("emqx/authorize", &fields).await?["result"] == "allow")
            }
            Way::Mosquitto | Way::MosquittoLease | Way::MosquittoOffline | Way::MosquittoReadmission => {
                self.ask_as_plugin(topic, fields).await
            }
            Way::VerneMq => site.call_hook("auth_on_publish", &site.key, &fields).await,
            Way::Forgotten => site.call_hook("auth_on_publish", &site.other_key, &fields).await,
            Way::GoAuth => {
                fields["acc"] = json!(2);
                Ok(site.post_json("go-auth/acl", &fields).await?["ok"] == true)
            }
            Way::RabbitMq => {
                let key = topic.replace('/', ".");
                let more = json!({
                    "vhost": "/", "name": "amq.topic", "permission": "write", "routing_key": key, "tags": self.ticket,
                });
                cluster_tests::conformance::merge(&mut fields, more);
                Ok(site.call_rabbitmq("topic", &fields).await?.is_some())
            }
            Way::Envoy | Way::ForwardAuth | Way::FreeRadius => bail!("this way asks about no topics"),
        }
    }

    async fn ask_api(&self, topic: &str) -> Result<bool> {
        let is_check = self.way == Way::Check;
        let request: v1::AuthorizeRequest = message(json!({
            "listener": self.site.chain,
            "username": self.device.username,
            "clientId": self.device.client_id_at(self.way),
            "namespace": self.device.namespace,
            "ticket": if self.way == Way::Api { &self.ticket } else { "" },
            "accesses": [{"action": "PUBLISH", "topic": topic}],
            "isCheck": is_check,
        }))?;
        let response = self.site.api.login().authorize(request).await?.into_inner();
        let permission = response.permissions.first().context("no permission")?;
        Ok(permission.decision() == v1::Decision::Allow)
    }

    async fn ask_as_plugin(&self, topic: &str, mut fields: Value) -> Result<bool> {
        fields["timeout_ms"] = json!(4000);
        if self.way != Way::MosquittoOffline {
            fields["peerhost"] = json!(self.device.address);
            fields["session"] = json!(self.ticket);
        }
        fields["wants_lease"] = json!(self.way == Way::MosquittoLease);
        let answer = self.site.post_json("mosquitto/authorize", &fields).await?;
        let is_allowed_by_node = answer["result"] == "allow";
        if self.way != Way::MosquittoLease {
            return Ok(is_allowed_by_node);
        }

        let list = answer["lease"]["list"].as_str().context("no lease")?;
        let is_match = |line: &&str| line.len() == 3 || covers(&line[3..], topic);
        match list.lines().find(is_match).context("no line matches")?.as_bytes()[0] {
            b'+' => Ok(true),
            b'-' => Ok(false),
            _ => Ok(is_allowed_by_node),
        }
    }
}

fn names(way: Way, device: &Device) -> Value {
    let mut names = json!({"username": device.username, "client_id": device.client_id_at(way)});
    if way.sends_namespace() {
        names["namespace"] = json!(device.namespace);
    }
    names
}

fn ticket_of(answer: &Value) -> Option<String> {
    let session = answer["session"].as_str()?;
    (answer["result"] == "allow").then(|| session.to_owned())
}

fn basic_authorization(device: &Device) -> String {
    if device.password.is_empty() {
        return String::new();
    }
    format!(
        "Basic {}",
        STANDARD.encode(format!("{}:{}", device.username, device.password))
    )
}

/// A field of a protobuf message that has bytes, text or another message.
fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut encoded);
    encoded
}

async fn send(request: reqwest::RequestBuilder) -> Result<reqwest::Response> {
    let response = request.send().await?;
    if response.status().is_server_error() {
        bail!("no decision: {}", response.text().await?);
    }
    Ok(response)
}
