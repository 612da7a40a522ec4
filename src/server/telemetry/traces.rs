//! OpenTelemetry traces: a span for each login, with a child span for each authenticator, sent with OTLP over gRPC.

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanKind, Status, TraceContextExt as _, Tracer as _, TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{WithExportConfig as _, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracer, SdkTracerProvider, SpanData, SpanExporter,
};
use portcullis_cluster::net::trusting_client;
use portcullis_model::auth::{LoginStep, Reason, StepVerdict};
use portcullis_model::text::{deepest_cause, read_text_file};
use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};

use super::settings::{SettingsError, TraceSettings};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the file with headers.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum number of spans in one message to the collector.
const MAX_BATCH: usize = 512;
const SERVICE: &str = "portcullis.v1.Login";

/// A login that has ended, without names of users and clients.
#[derive(Clone, Copy, Debug)]
pub struct LoginSpan<'a> {
    /// Name of the RPC.
    pub method: &'static str,
    /// The caller's `traceparent` header, not validated; may be empty.
    pub traceparent: &'a str,
    /// Time since the Unix epoch.
    pub started: Duration,
    pub took: Duration,
    /// The part of `took` before the first authenticator was asked.
    pub before_chain: Duration,
    /// `ALLOW`, `DENY`, `CONTINUE` or `UNDECIDED`.
    pub decision: &'static str,
    pub reason: Option<Reason>,
    /// Id of the authenticator that decided; empty if none did.
    pub authenticator: &'a str,
    pub steps: &'a [LoginStep],
}

/// The traces of this node.
pub struct Traces {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Traces {
    /// `None` without a collector. Needs a Tokio runtime, on which the exporter connects on demand.
    pub fn start(settings: &TraceSettings, node: u64) -> Result<Option<Self>, SettingsError> {
        if settings.otlp_endpoint.is_empty() {
            return Ok(None);
        }
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_tonic()
            .with_channel(channel(settings)?)
            .with_metadata(read_headers(&settings.headers_file)?)
            .with_timeout(Duration::from_millis(settings.timeout_ms))
            .build()
            .map_err(|e| SettingsError::new("traces", e))?;
        let traces = Self::with_exporter(exporter, settings, node);
        let collector = &*settings.otlp_endpoint;
        let sample_ratio = settings.sample_ratio;
        tracing::info!(collector, sample_ratio, "tracing logins");
        if settings.sends_headers_in_plain_text() {
            tracing::warn!("the headers for the collector are not encrypted: use https:// in `otlp_endpoint`");
        }
        Ok(Some(traces))
    }

    fn with_exporter(exporter: impl SpanExporter + 'static, settings: &TraceSettings, node: u64) -> Self {
        let exporter = LoggingExporter {
            exporter,
            lost: AtomicUsize::new(0),
        };
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(settings.queue)
            .with_max_export_batch_size(MAX_BATCH.min(settings.queue))
            .with_scheduled_delay(Duration::from_millis(settings.interval_ms))
            .build();
        let processor = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
        let resource = Resource::builder_empty()
            .with_service_name("portcullis")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", node.to_string()));
        let sampler = Sampler::TraceIdRatioBased(settings.sample_ratio);
        let provider = SdkTracerProvider::builder()
            .with_span_processor(processor)
            .with_sampler(Sampler::ParentBased(Box::new(sampler)))
            .with_resource(resource.build())
            .build();
        let tracer = provider.tracer("portcullis");
        Self { provider, tracer }
    }

    /// Records the spans of a finished login, if it is sampled. Never waits: spans are lost when the queue is full.
    pub fn record(&self, login: &LoginSpan<'_>) {
        let headers = HashMap::from([("traceparent".to_owned(), login.traceparent.to_owned())]);
        let caller = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        let start = UNIX_EPOCH + login.started;
        let builder = SpanBuilder::from_name(format!("{SERVICE}/{}", login.method))
            .with_kind(SpanKind::Server)
            .with_start_time(start);
        let mut span = self.tracer.build_with_context(builder, &caller);
        if !span.is_recording() {
            return;
        }
        span.set_attributes([
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", SERVICE),
            KeyValue::new("rpc.method", login.method),
            KeyValue::new("portcullis.decision", login.decision),
        ]);
        span.set_attributes(login.reason.map(reason_attribute));
        if !login.authenticator.is_empty() {
            span.set_attribute(KeyValue::new(
                "portcullis.authenticator",
                login.authenticator.to_owned(),
            ));
        }
        if let Some(reason) = login.reason.filter(|reason| reason.is_failure()) {
            span.set_status(Status::error(reason.name()));
        }
        let parent = Context::new().with_remote_span_context(span.span_context().clone());
        let mut step_start = start + login.before_chain;
        for step in login.steps.iter().filter(|step| step.verdict.was_asked()) {
            self.record_step(step, step_start, &parent);
            step_start += step.took;
        }
        span.end_with_timestamp(start + login.took);
    }

    fn record_step(&self, step: &LoginStep, start: SystemTime, parent: &Context) {
        let builder = SpanBuilder::from_name(format!("authenticator {}", step.authenticator))
            .with_kind(SpanKind::Internal)
            .with_start_time(start);
        let mut span = self.tracer.build_with_context(builder, parent);
        span.set_attributes([
            KeyValue::new("portcullis.authenticator", step.authenticator.clone()),
            KeyValue::new("portcullis.verdict", step.verdict.name()),
        ]);
        span.set_attributes(step.reason.map(reason_attribute));
        if step.verdict == StepVerdict::Failed {
            span.set_status(Status::error(step.reason.map_or("", Reason::name)));
        }
        span.end_with_timestamp(start + step.took);
    }

    /// Exports the remaining spans and stops. Blocks for at most `timeout`.
    pub fn stop(&self, timeout: Duration) {
        if let Err(error) = self.provider.shutdown_with_timeout(timeout) {
            tracing::warn!(%error, "the last traces may be lost");
        }
    }
}

fn reason_attribute(reason: Reason) -> KeyValue {
    KeyValue::new("portcullis.reason", reason.name())
}

/// Logs when exports begin to fail and when they work again. The library would log every failure.
#[derive(Debug)]
struct LoggingExporter<E> {
    exporter: E,
    /// Spans lost since the last successful export.
    lost: AtomicUsize,
}

impl<E: SpanExporter> SpanExporter for LoggingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        match self.exporter.export(batch).await {
            Ok(()) => {
                let lost = self.lost.swap(0, Ordering::Relaxed);
                if lost > 0 {
                    tracing::info!(lost, "exporting traces again");
                }
            }
            Err(error) => {
                if self.lost.fetch_add(spans, Ordering::Relaxed) == 0 {
                    tracing::warn!(%error, "cannot export traces; logins are not affected");
                }
            }
        }
        Ok(())
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

fn channel(settings: &TraceSettings) -> Result<Channel, SettingsError> {
    let invalid = |e: tonic::transport::Error| SettingsError::new("traces.otlp_endpoint", deepest_cause(&e));
    let timeout = Duration::from_millis(settings.timeout_ms);
    let mut endpoint = Endpoint::from_shared(settings.otlp_endpoint.clone())
        .map_err(invalid)?
        .connect_timeout(CONNECT_TIMEOUT.min(timeout))
        .timeout(timeout)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    if settings.is_https() {
        let tls = trusting_client(&settings.ca).map_err(|e| SettingsError::new("traces.ca", e))?;
        endpoint = endpoint.tls_config(tls).map_err(invalid)?;
    }
    Ok(endpoint.connect_lazy())
}

fn read_headers(file: &Path) -> Result<MetadataMap, SettingsError> {
    if file.as_os_str().is_empty() {
        return Ok(MetadataMap::new());
    }
    let text = read_text_file(file, MAX_HEADER_BYTES).map_err(|e| e.to_string());
    let headers = text.and_then(|text| parse_headers(&text));
    headers.map_err(|why| SettingsError::new("traces.headers_file", format!("`{}`: {why}", file.display())))
}

/// Parses lines of `name: value`; ignores empty lines and comments (`#`). Errors contain no values.
fn parse_headers(text: &str) -> Result<MetadataMap, String> {
    let mut headers = MetadataMap::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let header = line.split_once(':').and_then(|(name, value)| {
            let name: MetadataKey<Ascii> = name.trim().to_ascii_lowercase().parse().ok()?;
            let value: MetadataValue<Ascii> = value.trim().as_bytes().try_into().ok()?;
            Some((name, value))
        });
        let (name, mut value) = header.ok_or_else(|| format!("line {number} is not a header like `name: value`"))?;
        value.set_sensitive(true);
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests;
