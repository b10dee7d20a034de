/**
 * What the import report says about each mosquitto option that is not converted to a Jangada setting, user or
 * bridge.
 */
import type { ConfLine, VerdictKind } from "../conf/line.ts";

/**
 * A rule for what the import report says about certain mosquitto.conf options. The first matching rule wins.
 * - `options`: the option names, separated by spaces.
 * - `kind`: the outcome, such as "dropped" or "unneeded".
 * - `detail`: the explanation to print.
 * - `when`: an optional further condition, for example that the option is set to false.
 */
type Row = readonly [options: string, kind: VerdictKind, detail: string, when?: (line: ConfLine) => boolean];

const isOn = ({ isTrue }: ConfLine): boolean => isTrue;
const isOff = ({ isTrue }: ConfLine): boolean => !isTrue;
const isLimit = ({ integer }: ConfLine): boolean => integer > 0;

// biome-ignore format: a table, with one row for each verdict.
const ROWS: readonly Row[] = [
  ["persistence retained_persistence", "differs", "a node always keeps sessions, retained messages and a history on disk; retention-age and retention-bytes limit the history", isOff],
  ["persistence retained_persistence autosave_interval autosave_on_changes store_clean_interval", "unneeded", "a node has every message on disk before it acknowledges it"],
  ["persistence_location persistence_file", "differs", "a node has its own data-dir and does not read mosquitto's database; --from brings the retained messages, and clients begin new sessions"],
  ["pid_file user", "unneeded", "the service manager or the container starts the node and chooses its account"],
  ["log_dest", "dropped", "a node does not publish its log under $SYS/broker/log; read its standard output, or follow the comings and goings of clients under $clients/", ({ word }) => word === "topic"],
  ["log_dest", "differs", "a node logs to standard output alone, in a format of its own; let the service manager send that here, and adjust programs that read it, such as fail2ban", ({ word }) => /^(file|syslog|dlt)$/.test(word)],
  ["log_dest", "differs", "a node logs to standard output; log-level: silent ends that", ({ word }) => word === "none"],
  ["log_dest log_facility log_timestamp log_timestamp_format ffdc_output max_log_entries trace_level trace_output websockets_log_level", "unneeded", "a node logs to standard output, with the time, for the journal or the container's log"],
  ["connection_messages", "differs", "a node logs connections at log-level info; set log-level: warn to leave them out", isOff],
  ["connection_messages", "unneeded", "a node logs connections at log-level info, and not at warn"],
  ["max_inflight_messages max_inflight_bytes", "unneeded", "a node follows each client's Receive Maximum and the speed of its link, and keeps the order"],
  ["max_queued_messages max_queued_bytes", "differs", "a client or a bridge that returns gets all that it missed, and not only this much; retention-bytes and session-backlog-bytes bound that", isLimit],
  ["max_queued_messages max_queued_bytes queue_qos0_messages", "unneeded", "a session has no queue, and reads what it missed from the disk; session-backlog-bytes bounds that"],
  ["memory_limit", "differs", "a node sizes itself by the memory of its machine or container; limit that, for example with MemoryMax of systemd", isLimit],
  ["memory_limit", "unneeded", "a node sizes itself by the memory of its machine or container, and refuses growth before that is full"],
  ["allow_duplicate_messages", "differs", "a client whose subscriptions overlap gets each message once; one that needs a copy for each can tell them by subscription identifiers", isOn],
  ["allow_duplicate_messages", "unneeded", "a client whose subscriptions overlap gets each message once"],
  ["check_retain_source", "differs", "a retained message stays when its publisher loses the permission to write it; delete it with an empty retained message", isOn],
  ["check_retain_source", "unneeded", "a retained message stays here too when its publisher loses the permission to write it"],
  ["clientid_prefixes", "opener", "a node lets in every client id; keep other clients out with passwords (jangada user add)"],
  ["retain_available", "opener", "a node always takes retained messages; clients that must not leave any have to leave the flag off", isOff],
  ["retain_available retain_expiry_interval", "unneeded", "a node takes retained messages, and removes them when they expire"],
  ["upgrade_outgoing_qos", "dropped", "a message goes out at no higher QoS than it was published with; publish at the QoS that subscribers need", isOn],
  ["enable_control_api", "dropped", "a node has no $CONTROL topics; use its HTTP routes or the jangada command", isOn],
  ["retry_interval", "unneeded", "mosquitto ignores it too"],
  ["set_tcp_nodelay packet_buffer_size websockets_headers_size", "unneeded", "a node sets up its sockets and buffers by itself"],
  ["per_listener_settings", "differs", "a cluster has one set of users and permissions for all its ports; the lines of each listener say what follows from that", isOn],
  ["allow_zero_length_clientid", "differs", "a node gives an id to a client that sends none; keep such clients out with passwords (jangada user add)", isOff],
  ["allow_zero_length_clientid", "unneeded", "a node gives an id to a client that sends none"],
  ["auto_id_prefix listener_auto_id_prefix", "differs", "the ids that a node gives begin with jangada-; clients that need another must send their own"],
  ["psk_file psk_hint", "dropped", "a node has no TLS with pre-shared keys; give these clients passwords or certificates"],
  ["allow_anonymous password_file acl_file", "unneeded", "no listener that is carried over goes by this line"],
  ["cafile capath", "unneeded", "no client certificate is asked for; if clients lack an intermediate certificate from it, append that to the certfile"],
  ["crlfile", "unneeded", "the listener asks for no client certificate"],
  ["disable_client_cert_date_checks", "dropped", "a node refuses expired certificates; issue new ones", isOn],
  ["ciphers ciphers_tls1.3", "opener", "a node offers the ciphers of Node.js, which may be more; choose others with NODE_OPTIONS=--tls-cipher-list=LIST"],
  ["dhparamfile tls_keyform tls_engine_kpass_sha1", "unneeded", "a node reads its key from a file, and agrees on keys by elliptic curves"],
  ["tls_version", "opener", "a node also takes TLS 1.2; to refuse that, end TLS at a proxy", ({ word }) => word === "tlsv1.3"],
  ["bridge_tls_version", "opener", "a bridge also takes TLS 1.2; let the other side refuse that", ({ word }) => word === "tlsv1.3"],
  ["tls_version bridge_tls_version", "differs", "a node needs TLS 1.2 or newer; update a peer that has less", ({ word }) => /^tlsv1(\.1)?$/.test(word)],
  ["tls_version bridge_tls_version", "unneeded", "a node speaks TLS 1.2 and 1.3"],
  ["require_certificate use_identity_as_username use_subject_as_username", "unneeded", "it does not decide the login on this listener"],
  ["use_username_as_clientid", "opener", "a client keeps the id that it sends, so %c in a grant is its own choice; write %u there, and set jangada user limit @users --connections 1", isOn],
  ["max_qos maximum_qos", "differs", "a node offers QoS 2 to all; clients that need less have to ask for less", ({ integer }) => integer < 2],
  ["max_qos maximum_qos", "unneeded", "a node offers QoS 2"],
  ["max_topic_alias max_topic_alias_broker bridge_max_topic_alias", "unneeded", "the two sides agree on topic aliases when they connect"],
  ["accept_protocol_versions", "unneeded", "a node takes MQTT 3.1, 3.1.1 and 5.0", ({ value }) => ["3", "4", "5"].every((version) => value.includes(version))],
  ["accept_protocol_versions", "opener", "a node takes MQTT 3.1, 3.1.1 and 5.0 on every port; keep old clients out with passwords (jangada user add)"],
  ["http_dir", "dropped", "a node serves no files of yours; serve them with a web server, and name its origin in cors-origins"],
  ["websockets_origin", "unneeded", "the listener is not for WebSocket"],
  ["enable_proxy_protocol", "dropped", "a node takes the PROXY header only from balancers that it knows; put their addresses in proxy-protocol-from"],
  ["proxy_protocol_v2_require_tls", "opener", "a node does not ask the balancer whether a client used TLS; let the balancer take TLS alone", isOn],
  ["bridge_session_expiry_interval", "differs", "a bridge asks the other side to keep its session for good; limit that over there, or drop the messages of an outage with cleansession true"],
  ["local_clientid local_username local_password", "unneeded", "a bridge is a part of the node and needs no login here; jangada consumer set NAME --as USER limits its permissions"],
  ["start_type", "differs", "a bridge stays connected and always tries again; jangada consumer pause NAME disconnects it", ({ word }) => word !== "automatic"],
  ["restart_timeout", "differs", "a bridge tries again after a pause that doubles up to 30 s; if the other side limits connection attempts, allow for that"],
  ["start_type idle_timeout threshold", "unneeded", "a bridge stays connected, and tries again by itself after a failure"],
  ["try_private", "differs", "a bridge finds by itself how to keep its messages from coming back, and incoming ones may keep their retain flag; check readers that counted on the echo or on a cleared flag", isOff],
  ["try_private", "unneeded", "a bridge finds by itself how to keep its messages from coming back"],
  ["bridge_attempt_unsubscribe bridge_reload_type", "unneeded", "a bridge takes new settings as soon as they are set"],
  ["bridge_tcp_keepalive bridge_tcp_user_timeout", "unneeded", "a bridge notices a dead link by MQTT's keep-alive"],
  ["bridge_receive_maximum", "unneeded", "a bridge acknowledges what comes in as fast as it is stored"],
  ["bridge_max_packet_size", "differs", "a bridge sends messages of any size, and one that the other side refuses becomes a dead letter; look for them in jangada consumer show"],
  ["bridge_bind_address", "dropped", "the operating system chooses a bridge's own address; set a route with that source address"],
  ["bridge_require_ocsp", "opener", "a bridge does not ask whether the other side's certificate is revoked; trust only its own CA with bridge_cafile", isOn],
  ["bridge_ciphers bridge_ciphers_tls1.3", "opener", "a bridge offers the ciphers of Node.js, which may be more; choose others with NODE_OPTIONS=--tls-cipher-list=LIST"],
  ["bridge_alpn bridge_certfile bridge_keyfile bridge_insecure", "unneeded", "it has no effect without bridge_cafile, bridge_capath or its other file"],
  ["bridge_require_ocsp bridge_tls_use_os_certs disable_client_cert_date_checks enable_control_api per_listener_settings proxy_protocol_v2_require_tls upgrade_outgoing_qos use_username_as_clientid", "unneeded", "it is off here too"],
];

/**
 * Adds the import report's standard explanation, from the `ROWS` table, to a mosquitto.conf line that no
 * other part of the import has handled.
 */
export function addDefaultVerdict(line: ConfLine): void {
  const row = ROWS.find(
    ([options, , , when]) => options.split(" ").includes(line.option) && (when?.(line) ?? true),
  );
  if (row === undefined) throw new Error(`the import has no verdict on ${line.option} at ${line.place}`);
  line.addVerdict(row[1], row[2]);
}
