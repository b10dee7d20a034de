/** Lists the configuration options of mosquitto 1.6, 2.0 and 2.1 (from its src/conf.c), grouped by scope. */

/**
 * What a mosquitto option applies to. A `security` option applies to the current listener with
 * `per_listener_settings true`, and otherwise to all listeners.
 */
export type Scope = "broker" | "listener" | "security" | "bridge" | "plugin";

const NAMES: Readonly<Record<Scope, string>> = {
  broker: `allow_duplicate_messages autosave_interval autosave_on_changes check_retain_source clientid_prefixes
    connection_messages enable_control_api ffdc_output global_max_clients global_max_connections global_plugin
    include_dir log_dest log_facility log_timestamp log_timestamp_format log_type max_inflight_bytes
    max_inflight_messages max_keepalive max_log_entries max_packet_size max_queued_bytes max_queued_messages
    memory_limit message_size_limit packet_buffer_size per_listener_settings persistence persistence_file
    persistence_location persistent_client_expiration pid_file plugin_load queue_qos0_messages retain_available
    retain_expiry_interval retained_persistence retry_interval set_tcp_nodelay store_clean_interval sys_interval
    trace_level trace_output upgrade_outgoing_qos user websockets_headers_size websockets_log_level`,
  listener: `accept_protocol_versions bind_address bind_interface cafile capath certfile ciphers ciphers_tls1.3 crlfile
    dhparamfile disable_client_cert_date_checks enable_proxy_protocol http_dir keyfile listener
    listener_allow_anonymous listener_auto_id_prefix max_connections max_qos max_topic_alias max_topic_alias_broker
    maximum_qos mount_point plugin_use port protocol proxy_protocol_v2_require_tls psk_hint require_certificate
    socket_domain tls_engine tls_engine_kpass_sha1 tls_keyform tls_version use_identity_as_username
    use_subject_as_username use_username_as_clientid websockets_origin`,
  security: `acl_file allow_anonymous allow_zero_length_clientid auth_plugin auto_id_prefix password_file plugin
    psk_file`,
  bridge: `address addresses bridge_alpn bridge_attempt_unsubscribe bridge_bind_address bridge_cafile bridge_capath
    bridge_certfile bridge_ciphers bridge_ciphers_tls1.3 bridge_identity bridge_insecure bridge_keyfile
    bridge_max_packet_size bridge_max_topic_alias bridge_outgoing_retain bridge_protocol_version bridge_psk
    bridge_receive_maximum bridge_reload_type bridge_require_ocsp bridge_session_expiry_interval bridge_tcp_keepalive
    bridge_tcp_user_timeout bridge_tls_use_os_certs bridge_tls_version cleansession clientid connection idle_timeout
    keepalive_interval local_cleansession local_clientid local_password local_username notification_topic
    notifications notifications_local_only password remote_clientid remote_password remote_username restart_timeout
    round_robin start_type threshold topic try_private username`,
  plugin: "auth_plugin_deny_special_chars",
};

const listed = (names: string): readonly string[] => names.split(/\s+/);

export const SCOPES: ReadonlyMap<string, Scope> = new Map(
  Object.entries(NAMES).flatMap(([scope, names]) =>
    listed(names).map((name) => [name, scope as Scope] as const),
  ),
);

export const PLUGIN_OPTION = /^(?:auth|plugin)_opt_([\w.-]+)$/;

export function scopeOf(option: string): Scope | undefined {
  return PLUGIN_OPTION.test(option) ? "plugin" : SCOPES.get(option);
}

/**
 * The boolean options that the import reads. They are validated, so that an invalid value is not treated as
 * `false`.
 */
export const SWITCHES: ReadonlySet<string> = new Set(
  listed(`allow_anonymous allow_duplicate_messages allow_zero_length_clientid bridge_insecure bridge_outgoing_retain
    bridge_require_ocsp bridge_tls_use_os_certs cleansession connection_messages listener_allow_anonymous
    local_cleansession notifications notifications_local_only per_listener_settings persistence queue_qos0_messages
    require_certificate retain_available round_robin try_private upgrade_outgoing_qos use_identity_as_username
    use_subject_as_username use_username_as_clientid`),
);

export const NUMBERS: ReadonlySet<string> = new Set(
  listed(`global_max_clients global_max_connections keepalive_interval listener max_connections max_keepalive
    max_packet_size max_qos maximum_qos message_size_limit port sys_interval`),
);

/**
 * The options whose values must not be printed. User names are included because several cloud brokers expect
 * a token there.
 */
const SECRETS: ReadonlySet<string> = new Set(
  listed("bridge_psk local_password password remote_password remote_username tls_engine_kpass_sha1 username"),
);

/**
 * Returns whether the import report may print the value of this mosquitto.conf option. Secret values are
 * hidden. So are those of unknown options, because an unknown option may be a misspelling of `password`.
 */
export function isShown(option: string): boolean {
  const key = PLUGIN_OPTION.exec(option)?.[1];
  if (key !== undefined) return /^(password|acl|config)_file$/.test(key);
  return SCOPES.has(option) && !SECRETS.has(option);
}
