//! All options of Mosquitto 1.6 to 2.1, and what a move means for each.

use anyhow::bail;

use super::config::{Setting, Settings};
use crate::migrate::output::{MigrationOutput, shortened};

/// These options say which checks each listener has.
const CONVERTED: &str = "\
    acl_file auth_plugin auth_plugin_deny_special_chars global_plugin listener password_file per_listener_settings \
    plugin plugin_load plugin_use port allow_anonymous listener_allow_anonymous";

/// These options decide about clients or topics, and the broker enforces them with any plugin.
const ENFORCED_BY_BROKER: &str = "\
    accept_protocol_versions allow_zero_length_clientid check_retain_source clientid_prefixes crlfile mount_point \
    proxy_protocol_v2_require_tls require_certificate use_username_as_clientid";

/// These options are about transport, bridges, storage, logs and capacity. A move does not touch them.
const UNAFFECTED: &str = "\
    address addresses allow_duplicate_messages auto_id_prefix autosave_interval autosave_on_changes bind_address \
    bind_interface bridge_alpn bridge_attempt_unsubscribe bridge_bind_address bridge_cafile bridge_capath \
    bridge_certfile bridge_ciphers bridge_ciphers_tls1.3 bridge_identity bridge_insecure bridge_keyfile \
    bridge_max_packet_size bridge_max_topic_alias bridge_outgoing_retain bridge_protocol_version bridge_psk \
    bridge_receive_maximum bridge_reload_type bridge_require_ocsp bridge_session_expiry_interval \
    bridge_tcp_keepalive bridge_tcp_user_timeout bridge_tls_use_os_certs bridge_tls_version cafile capath certfile \
    ciphers ciphers_tls1.3 cleansession clientid connection connection_messages dhparamfile \
    disable_client_cert_date_checks enable_control_api enable_proxy_protocol ffdc_output global_max_clients \
    global_max_connections http_dir idle_timeout keepalive_interval keyfile listener_auto_id_prefix \
    local_cleansession local_clientid local_password local_username log_dest log_facility log_timestamp \
    log_timestamp_format log_type max_connections max_inflight_bytes max_inflight_messages max_keepalive \
    max_log_entries max_packet_size max_qos max_queued_bytes max_queued_messages max_topic_alias \
    max_topic_alias_broker maximum_qos memory_limit message_size_limit notification_topic notifications \
    notifications_local_only packet_buffer_size password persistence persistence_file persistence_location \
    persistent_client_expiration pid_file protocol psk_hint queue_qos0_messages remote_clientid remote_password \
    remote_username restart_timeout retain_available retain_expiry_interval retained_persistence retry_interval \
    round_robin set_tcp_nodelay socket_domain start_type store_clean_interval sys_interval threshold tls_engine \
    tls_engine_kpass_sha1 tls_keyform tls_version topic trace_level trace_output try_private upgrade_outgoing_qos \
    user username websockets_headers_size websockets_log_level websockets_origin";

/// Older versions refuse these options.
const SINCE_2_1: &str = "\
    accept_protocol_versions bridge_ciphers bridge_ciphers_tls1.3 bridge_max_topic_alias bridge_receive_maximum \
    bridge_reload_type bridge_session_expiry_interval bridge_tcp_keepalive bridge_tcp_user_timeout \
    bridge_tls_use_os_certs disable_client_cert_date_checks enable_control_api enable_proxy_protocol \
    global_max_clients global_max_connections global_plugin listener_allow_anonymous listener_auto_id_prefix \
    max_topic_alias_broker packet_buffer_size plugin_load plugin_use proxy_protocol_v2_require_tls websockets_origin";

pub(super) fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

pub(super) fn need_version_2_1(settings: &Settings) -> bool {
    settings.lines.iter().any(|setting| is_among(&setting.name, SINCE_2_1))
}

/// Lists each option that concerns clients and is not converted. Fails at an unknown option, because it could deny something.
pub(super) fn review(settings: &Settings, output: &mut MigrationOutput) -> anyhow::Result<()> {
    for setting in &settings.lines {
        if let Some(effect) = effect_of(setting)? {
            output.loss(format!("{}: `{}`: {effect}.", setting.place, setting.name))?;
        }
    }
    Ok(())
}

fn effect_of(setting: &Setting) -> anyhow::Result<Option<&'static str>> {
    let name = setting.name.as_str();
    let effect = match name {
        "use_identity_as_username" | "use_subject_as_username" => setting
            .is_on()?
            .then_some("the broker keeps checking certificates, and their clients get only the rules"),
        "psk_file" => Some("the broker keeps checking these keys, and their clients get only the rules"),
        "include_dir" => Some("this folder is not read, because Mosquitto follows the option only in its main file"),
        "protocol" if setting.value.starts_with("http_api") => {
            Some("the plugin is made for MQTT clients, so test this listener of the HTTP API before you switch")
        }
        _ if is_among(name, ENFORCED_BY_BROKER) => Some("only the broker enforces this, so keep the line"),
        _ if is_among(name, CONVERTED) || is_among(name, UNAFFECTED) || setting.option_name().is_some() => None,
        _ => bail!(
            "{}: `{}` is no option of Mosquitto 1.6 to 2.1, so what it denies is not known. If it checks no logins \
             or topics, remove it from a copy of the file",
            setting.place,
            shortened(name)
        ),
    };
    Ok(effect)
}
