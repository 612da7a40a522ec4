//! Calls the methods of the API by their descriptors, over one connection and without retries.

use std::sync::LazyLock;

use anyhow::{Context as _, Result};
use cluster_tests::Cluster;
use portcullis::wire::pb::DESCRIPTORS;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// The limit is far above that of stock clients, so that a test sees an error that is too large for those.
const MAX_HEADER_BYTES: u32 = 16 << 20;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).unwrap());

pub(crate) fn public_methods() -> Vec<MethodDescriptor> {
    let services = POOL
        .services()
        .filter(|service| service.package_name() == "portcullis.v1");
    services.flat_map(|service| Vec::from_iter(service.methods())).collect()
}

/// A name such as `Users/Create`.
pub(crate) fn name_of(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().name(), method.name())
}

pub(crate) fn method_named(name: &str) -> Result<MethodDescriptor> {
    let found = public_methods().into_iter().find(|method| name_of(method) == name);
    found.with_context(|| format!("there is no method `{name}`"))
}

#[derive(Clone)]
pub(crate) struct AnyMethodClient {
    channel: Channel,
    bearer: AsciiMetadataValue,
}

impl AnyMethodClient {
    pub(crate) async fn connect(cluster: &Cluster, node: u64, api_key: &str) -> Result<Self> {
        let endpoint = Endpoint::try_from(format!("http://{}", cluster.node(node)?.api))?;
        Ok(Self {
            channel: endpoint.http2_max_header_list_size(MAX_HEADER_BYTES).connect().await?,
            bearer: format!("Bearer {api_key}").parse()?,
        })
    }

    /// Returns the last message of the response, or the first one of a stream that has no end.
    pub(crate) async fn call(
        &self,
        method: &MethodDescriptor,
        messages: Vec<DynamicMessage>,
    ) -> Result<DynamicMessage, Status> {
        let mut request = Request::new(tokio_stream::iter(messages));
        request.metadata_mut().insert("authorization", self.bearer.clone());
        let path = format!("/portcullis.v1.{}", name_of(method)).parse().unwrap();
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let response = grpc.streaming(request, path, DynamicCodec(method.output())).await?;

        let mut responses = response.into_inner();
        let mut last = DynamicMessage::new(method.output());
        while let Some(message) = responses.message().await? {
            last = message;
            if method.name().starts_with("Watch") {
                break;
            }
        }
        Ok(last)
    }
}

/// Holds the type of the responses.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, bytes: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message
            .encode(bytes)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), bytes);
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
