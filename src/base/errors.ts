/**
 * The table of the errors with which a request can fail, with their HTTP statuses, MQTT reason codes and
 * documentation. Error codes never change, because they label `jangada_refused_total` and appear in logs.
 * test/reference generates docs/reference/errors.md from these rows.
 */

export interface ErrorRow<ReasonName extends string = string> {
  /** The HTTP status. 429 and 503 mean that a later retry may succeed. */
  readonly status?: number;
  /**
   * The MQTT 5.0 reason codes with which this error is sent to a client, in order of preference. There can be
   * several, because each packet type allows only some codes.
   */
  readonly reasons?: readonly ReasonName[];
  /**
   * If set, a QoS 1 or 2 publish that fails with this error closes the MQTT connection, so that the client
   * resends the message. An error acknowledgement would not do, because clients never resend after one
   * (MQTT-4.4.0-2). The value says why the message should be resent:
   *
   * - "unanswerable": the node can report neither success nor failure with certainty.
   * - "transient": an immediate retry may succeed, on this node or another.
   * - "recoverable": a later retry may succeed. Only MQTT 3.1 and 3.1.1 clients are disconnected, because
   *   those versions have no negative acknowledgement.
   */
  readonly resend?: "unanswerable" | "transient" | "recoverable";
  /**
   * Whether an MQTT 5.0 client that gets this error is redirected to another node, if one is available (MQTT
   * 5.0, 4.11).
   */
  readonly redirects?: true;
  /** The default error message for the client or the log. It states the cause and the remedy. */
  readonly text?: string;
  /** Additional Markdown that the error reference shows after `text`. Links are relative to docs/. */
  readonly manual?: string;
}

/** The errors with which a request can be rejected over any protocol, keyed by error code. */
export const REQUEST_ERRORS = {
  invalid_topic: {
    status: 400,
    reasons: ["TopicNameInvalid"],
    text: "the topic name is not valid: 1 to 1024 bytes of UTF-8 without control characters, '+' or '#', at most 128 levels, not beginning with '$'",
    manual:
      "In a URL path, percent-encode the topic name. [A bridge's state topic](protocols/mqtt.md#bridges) may begin with `$`; `$dead/` and `$alarms/` can only be read.",
  },
  invalid_filter: {
    status: 400,
    reasons: ["TopicFilterInvalid"],
    text: "the topic filter is not valid: '#' only as the last level, '+' only as a whole level",
    manual:
      "The filter may also be [too long or too deep](reference/limits.md), or a `$share/` filter that lacks its name or its filter.",
  },
  invalid_request: {
    status: 400,
    text: "the request is not valid; the detail says which part",
    manual: "The status is 408 if the request stalled, and 431 if its headers are too large.",
  },
  invalid_cursor: {
    status: 400,
    text: "the event id is not one of this stream; leave it out, or use ?from=earliest",
    manual: "The id is malformed, comes from another cluster, or is newer than this node's last message.",
  },
  forbidden: {
    status: 403,
    text: "the page's origin is not in --cors-origins, or the request came through a proxy to a node without users",
  },
  login_required: {
    status: 401,
    reasons: ["NotAuthorized"],
    text: "this node requires authentication: give a user name and password, or a token",
    manual: "See [access](security/access.md). MQTT 3.1.1 gets CONNACK 5.",
  },
  login_failed: {
    status: 401,
    reasons: ["BadUserNameOrPassword", "NotAuthorized"],
    text: "the user name, password or token is not accepted; check it, or ask an administrator",
    manual: "A rejected client certificate also causes this error. MQTT 3.1.1 gets CONNACK 4.",
  },
  not_authorized: {
    status: 403,
    reasons: ["NotAuthorized"],
    text: "no grant allows this; `jangada access why` explains, `jangada grant` allows it",
    manual:
      "A [deny rule](security/access.md#deny-rules) also causes this error, and so does subscribing to a filter in `--deny-subscribe`. An MQTT client is disconnected with it if its client id belongs to another user's session, if its credentials are revoked, or if it loses a permission that it uses.",
  },
  user_exists: { status: 409, text: "a user of that name exists; change it, or choose another name" },
  last_administrator: {
    status: 409,
    text: "the change would lock you out, and leave no administrator; add another one first, or confirm it",
    manual:
      "Confirm it with `--yes`, or with `?force=true` over HTTP. Commands that can read a node's data directory remain administrators.",
  },
  user_not_found: { status: 404, text: "there is no such user; `jangada user ls` lists them" },
  grant_not_found: {
    status: 404,
    text: "there is no such grant; a revocation names the filter exactly as it was granted",
  },
  deny_rule_not_found: { status: 404, text: "there is no such deny rule; `jangada deny ls` lists them" },
  issuer_not_found: { status: 404, text: "there is no such issuer; `jangada issuer ls` lists them" },
  revocation_not_found: { status: 404, text: "there is no such revocation; `jangada token ls` lists them" },
  revocations_full: {
    status: 507,
    text: "the limit of revocations is reached; remove those whose tokens have expired with `jangada token restore`, give new ones an --until, or block the user",
  },
  access_full: {
    status: 507,
    text: "the limit of users and grants is reached; remove some, or replace many grants by one for a group, with %u in its filter",
  },
  upgrade_pending: {
    status: 503,
    resend: "recoverable",
    text: "not every member is known to run a release that can do this, or an edge runs an older one; upgrade or start the others, then retry",
    manual: "See [upgrades](operations/upgrades.md).",
  },
  quota_exceeded: {
    status: 429,
    reasons: ["QuotaExceeded"],
    text: "the user's limit of connections or subscriptions is reached; close some, or raise it with `jangada user limit`",
    manual: "A waiting pull counts as a connection.",
  },
  rate_limited: {
    status: 429,
    reasons: ["MessageRateTooHigh", "ConnectionRateExceeded", "QuotaExceeded"],
    text: "the user publishes or tries to authenticate faster than allowed; wait, or raise the rate with `jangada user limit`",
    manual:
      "Over MQTT, a publish at QoS 1 or 2 gets 0x97, and a CONNECT gets 0x9F after too many failed authentication attempts, or while its user is far ahead of its rate.",
  },
  misdirected_request: {
    status: 421,
    text: "this node does not accept the name in the Host header: name it in --http-hosts, or use an IP address or localhost",
    manual:
      "This check protects an open node, and any node on loopback, against DNS rebinding; see [proxies](reference/configuration.md#behind-a-reverse-proxy).",
  },
  topic_not_found: {
    status: 404,
    reasons: ["TopicNameInvalid"],
    text: "there is no such topic; publish to it or POST /topics to create it",
    manual: "With `--no-auto-create`, a publish gets this error instead of creating the topic.",
  },
  topic_exists: { status: 409, text: "a topic of that name exists; PATCH it to change its retention" },
  session_not_found: { status: 404, text: "there is no session of that client id; GET /sessions lists them" },
  session_displaced: {
    status: 409,
    reasons: ["SessionTakenOver"],
    resend: "unanswerable",
    text: "another connection has taken over the session; use that one",
  },
  too_many_sessions: {
    status: 507,
    reasons: ["QuotaExceeded"],
    text: "the limit of stored sessions is reached; let some expire or DELETE /sessions/:id",
  },
  consumer_not_found: {
    status: 404,
    text: "there is no consumer of that name; `jangada consumer ls` lists them",
  },
  consumer_exists: {
    status: 409,
    text: "a consumer of that name exists; change it, or choose another name",
    manual: "`PUT /consumers/NAME?replace=false` returns this error.",
  },
  consumer_changed: {
    status: 409,
    text: "the consumer was changed by another request at the same time; send this one again",
  },
  consumer_pushed: {
    status: 409,
    text: "the cluster pushes this consumer to its address; add another consumer to pull from",
  },
  job_not_found: {
    status: 404,
    text: "the consumer has no failing job and no dead letter with that id; `jangada consumer failing` and `jangada consumer dead` list them",
    manual: "The job may be done or discarded.",
  },
  job_queued: {
    status: 409,
    text: "the job waits for its turn and will be delivered, so it was not discarded; discard it if it fails",
  },
  job_undeliverable: {
    status: 409,
    text: "the consumer cannot deliver the job, so it was not redriven",
    manual:
      "`detail` names the cause. A dead letter [is kept](backends/background-work.md#retrying-redrive). A redrive of all dead letters still offers those that can be delivered.",
  },
  too_many_consumers: {
    status: 507,
    text: "the limit of consumers is reached; remove some with `jangada consumer rm`",
    manual: "The limit is 10,000.",
  },
  share_not_found: {
    status: 404,
    text: "there is no shared subscription with that name and filter; `jangada share ls` lists them",
  },
  alarm_not_found: {
    status: 404,
    text: "there is no alarm rule of that name; `jangada alarm ls` lists them",
  },
  too_many_alarms: {
    status: 507,
    text: "the limit of alarm rules is reached; remove some, or replace many by one with a wildcard",
    manual: "The limit is 1,000.",
  },
  rule_not_found: {
    status: 404,
    text: "no retention rule has exactly this filter; `jangada retention ls` lists them",
  },
  too_many_rules: {
    status: 507,
    text: "the limit of retention rules is reached; remove some, or replace many by one with a wildcard",
    manual: "The limit is 1,000.",
  },
  invalid_payload: {
    status: 422,
    reasons: ["PayloadFormatInvalid"],
    text: "the payload does not match the schema of its topic; `jangada schema ls` lists the schemas",
    manual: "The detail names the field and the reason. See [schemas](backends/schemas.md).",
  },
  invalid_schema: {
    status: 400,
    text: "the document is not a JSON Schema that a node can use",
    manual: "The detail says why. See [the limits of schemas](backends/schemas.md#limits).",
  },
  schema_conflict: {
    status: 409,
    text: "a retained value, or a waiting delayed message or schedule, does not match the changed schema; change it first, or force the change",
    manual:
      "The detail has their number and an example. See [changing a schema](backends/schemas.md#changing-a-schema).",
  },
  schema_not_found: {
    status: 404,
    text: "no schema has exactly this filter; `jangada schema ls` lists them",
  },
  too_many_schemas: {
    status: 507,
    text: "the limit of schemas is reached; remove some, or replace many by one with a wildcard",
    manual: "The limit is 1,000.",
  },
  message_not_found: {
    status: 404,
    text: "there is no stored message with that id in the topic: check both, or retention has removed it",
  },
  retained_not_found: {
    status: 404,
    text: "the topic has no retained message",
    manual: "Publish one with `?retain=true`.",
  },
  retained_not_json: {
    status: 409,
    text: "the retained message is not JSON, so it cannot be patched; replace it with a retained publish",
  },
  precondition_failed: {
    status: 412,
    reasons: ["ImplementationSpecificError"],
    text: "the retained message does not meet the condition, so nothing was changed; read it again before you retry",
    manual: "See [conditions](backends/transactions.md).",
  },
  lease_lost: {
    status: 412,
    text: "the job is finished or its lease has ended, so nothing was changed; stop working on it, and extend leases in time",
  },
  delayed_not_found: {
    status: 404,
    text: "no delayed message waits under that topic and key: it was published or cancelled; GET /delayed lists them",
  },
  // This timeout uses HTTP status 424, because the usual timeout statuses have side effects. Browsers resend
  // the request after a 408. After a 504, proxies resend it or mark the node as down.
  no_reply: {
    status: 424,
    text: "no reply came in time, and the request is not delivered any more, though it may have been; check that a responder is subscribed and replies to the Response Topic, name its own topic in ?reply=, or allow a longer ?timeout=",
  },
  client_not_connected: {
    status: 409,
    text: "no MQTT client with that id is connected, so nothing was published; try again when it is back",
  },
  not_found: {
    status: 404,
    text: "there is nothing at this path; GET /openapi.json lists the routes",
    manual:
      "Unless the path ends with `/messages`, `/stream` or `/retained`, write a topic's slashes as `%2F`, or put the topic in the query: `/topic/series?topic=room/1`.",
  },
  method_not_allowed: {
    status: 405,
    text: "the path exists but not with this method",
    manual: "See the `Allow` header.",
  },
  upgrade_required: {
    status: 426,
    text: "this path speaks MQTT over WebSocket: connect to it with a WebSocket client and the subprotocol mqtt",
    manual: "The WebSocket version must be 13 (RFC 6455).",
  },
  payload_too_large: {
    status: 413,
    reasons: ["PacketTooLarge", "QuotaExceeded"],
    text: "the payload is larger than --max-payload-bytes allows",
    manual:
      "Send a smaller payload, or raise the setting. A batch above 8 MiB also causes this error, as does a JSON body that is too large for its route or the node's free heap.",
  },
  batch_too_large: {
    status: 413,
    text: "a batch holds at most 10,000 messages; send several",
    manual:
      "A batch is also limited to 16 MiB of properties from its headers, and an acknowledgement to 10,000 receipts.",
  },
  too_many_topics: {
    status: 507,
    reasons: ["QuotaExceeded"],
    text: "the node has reached its limit of topics; delete topics or raise --max-topics",
    manual:
      "This error also occurs when a user reaches the [per-user quota](storage/storage.md#per-user-quotas).",
  },
  too_many_connections: {
    status: 503,
    reasons: ["ServerBusy"],
    text: "the node has reached its limit of connections; close some or raise --max-connections",
  },
  too_many_subscriptions: {
    status: 400,
    reasons: ["QuotaExceeded"],
    text: "the connection has reached its limit of subscriptions; unsubscribe or use a wildcard",
    manual: "For MQTT, you can raise `--max-subscriptions`.",
  },
  retained_full: {
    status: 507,
    reasons: ["QuotaExceeded"],
    text: "the limit of retained messages is reached; delete some by retaining an empty payload",
  },
  delayed_full: {
    status: 507,
    reasons: ["QuotaExceeded"],
    resend: "recoverable",
    text: "the quota of delayed messages is reached; wait until some are due, or cancel some with DELETE /delayed",
    manual:
      "This error also occurs when a user reaches the per-user quota of [the limit](reference/limits.md).",
  },
  retention_full: {
    status: 507,
    reasons: ["QuotaExceeded"],
    resend: "recoverable",
    text: "the budget of the topic's retention rule is full, and the rule refuses new messages; `jangada retention why TOPIC` names it: raise its bytes, or delete some of its topics",
    manual:
      "This error also occurs, and names the consumer, when [a consumer's backlog](storage/retention.md#session-and-consumer-backlogs) is full, but only for [publishers that can be told](protocols/refused.md). At a full budget, QoS 0 messages are lost, MQTT 3.1.1 publishers are disconnected, and a bridge's incoming messages wait. Will messages and delayed messages that become due are still stored. See [budgets](storage/retention.md#budgets).",
  },
  idempotency_conflict: {
    status: 409,
    text: "this Idempotency-Key was used with another request; use a new key",
    manual: "Nothing was published.",
  },
  unsupported_media_type: {
    status: 415,
    text: "this route does not accept that content type",
    manual: "An unsupported `Content-Encoding` also causes this error. Use a value that `detail` lists.",
  },
  not_acceptable: {
    status: 406,
    text: "this route cannot respond with the type that Accept asks for",
    manual: "Omit the `Accept` header.",
  },
  member_unknown: {
    status: 404,
    text: "there is no member of that id; GET /cluster lists them",
    manual: "In a node's log, this code means that a peer does not know this node yet.",
  },
  member_exists: {
    status: 409,
    text: "a member of that id exists with another address or another data directory; choose a new id",
    manual:
      "If `detail` says that another member has the address, choose another address. A node with `--auto-replace` stops with this code if it is a duplicate of a running member.",
  },
  member_removed: {
    status: 409,
    text: "a member of that id was removed; ids are never used again: choose a new one",
    manual: "A removed node stops with this code. Join with a new `--node-id` and an empty `--data-dir`.",
  },
  change_pending: { status: 409, text: "another change of membership is under way; retry when it is done" },
  quorum_at_risk: {
    status: 409,
    text: "the change would leave too few voters that are alive; start or replace members first",
  },
  give_up_refused: {
    status: 409,
    text: "the damaged messages were not given up; see jangada damage ls",
    manual:
      "[Giving up](storage/damage.md#discarding-unrecoverable-messages) is refused if `--yes` is missing, a member that may have a copy has not responded, or the damage has changed.",
  },
  transfer_failed: {
    status: 504,
    text: "no other member took over as leader in time; the old leader stays",
    manual: "Check the `lag` of the chosen member, then retry.",
  },
  no_leader: {
    status: 503,
    reasons: ["ServerUnavailable", "ServerBusy"],
    resend: "transient",
    redirects: true,
    text: "the cluster has no leader now; retry after the Retry-After seconds",
    manual:
      "An election is under way, or [a majority is down](operations/outages.md#a-majority-is-down). If the request changed the members, check `jangada cluster status` first.",
  },
  outcome_unknown: {
    status: 504,
    reasons: ["UnspecifiedError"],
    resend: "unanswerable",
    text: "this node does not know whether the request was committed; ask again with the same Idempotency-Key",
    manual:
      "Without a key, check the history. The node waits 10 s for the commit, and the message [cannot overtake](protocols/guarantees.md#write-ordering-after-timeouts-and-reconnects) a later one.",
  },
  not_ready: {
    status: 503,
    reasons: ["ServerUnavailable", "ServerBusy"],
    resend: "transient",
    redirects: true,
    text: "the node cannot serve yet; retry after the Retry-After seconds",
    manual:
      "The node may be waiting for a leader, a response from its [login service](security/logins.md#when-the-service-fails), or the repair of [damaged messages](storage/damage.md) that the client requested.",
  },
  overloaded: {
    status: 503,
    reasons: ["ServerBusy", "QuotaExceeded"],
    resend: "transient",
    text: "too many requests are waiting to be committed; retry after the Retry-After seconds",
    manual:
      "Other causes are too many unread large responses, expensive requests, or open requests on one connection. Publish in batches, and read the responses.",
  },
  disk_full: {
    status: 507,
    reasons: ["QuotaExceeded"],
    resend: "recoverable",
    text: "the disk is full; writes are refused until there is free space",
    manual:
      "This node's disk or those of a majority are [nearly full](storage/storage.md#disk-space), or the user has reached the [per-user quota](storage/storage.md#per-user-quotas). Free disk space, delete topics or shorten their retention. If this member is paused, do that through another one. If it has stopped, start it again.",
  },
  memory_full: {
    status: 507,
    reasons: ["QuotaExceeded"],
    resend: "recoverable",
    text: "the memory is full: new topics, retained and delayed messages, sessions and subscriptions are refused; delete some, or give the node more memory",
    manual:
      "`detail` says what is using [the memory](storage/storage.md#memory). This error also occurs when a user reaches the [per-user quota](storage/storage.md#per-user-quotas).",
  },
  shutting_down: {
    status: 503,
    reasons: ["ServerShuttingDown", "ServerUnavailable"],
    resend: "unanswerable",
    redirects: true,
    text: "the node is stopping; use another node or retry",
  },
  internal: {
    status: 500,
    reasons: ["UnspecifiedError"],
    resend: "recoverable",
    text: "the node failed to do this; its log says why",
    manual: "Report this as a bug, and include the log line with its `stack` field.",
  },
} as const satisfies Record<string, ErrorRow>;

export type ErrorCode = keyof typeof REQUEST_ERRORS;

/** The default message of each error code. */
export const ERROR_CODES = Object.fromEntries(
  Object.entries(REQUEST_ERRORS).map(([code, { text }]) => [code, text]),
) as Readonly<Record<ErrorCode, string>>;

/**
 * An expected failure with a stable error code and a human-readable message. `retryAfterSeconds` is set if a
 * later retry may succeed.
 */
export class JangadaError extends Error {
  readonly code: ErrorCode;
  readonly retryAfterSeconds: number | undefined;

  constructor(
    code: ErrorCode,
    detail: string = ERROR_CODES[code],
    options: ErrorOptions & { retryAfterSeconds?: number } = {},
  ) {
    super(detail, options);
    this.name = "JangadaError";
    this.code = code;
    this.retryAfterSeconds = options.retryAfterSeconds;
  }
}

export const invalid = (detail: string): JangadaError => new JangadaError("invalid_request", detail);

/**
 * An invalid flag, environment variable or configuration value. The process prints one line and exits with
 * code 2.
 */
export class ConfigError extends Error {
  constructor(message: string) {
    super(message);
    this.name = "ConfigError";
  }
}

export { assertInvariant, FatalError } from "../../common/errors.ts";

/**
 * The text of the `memory_full` error when a node has no memory for another connection, event stream or
 * subscription. These use memory only on that node, so another node may still accept them.
 */
export const NO_MEMORY_FOR_CLIENTS =
  "this node has no memory for more clients or subscriptions: use another node, delete topics or sessions over HTTP, or give it more memory";

/**
 * The error message with which a member rejects clients while its disk is too full to store new Raft log
 * entries.
 */
export const PAUSED =
  "this member's disk is full and it is behind the cluster: use another member, and delete topics or shorten their retention there";

/** The reason that GET /readyz gives while the node's writes are stuck. */
export const CANNOT_COMMIT = "this node cannot commit writes: use another node";

/**
 * The text of the `login_failed` error for credentials that used to be valid, for example before a password
 * change.
 */
export const AUTHENTICATION_ENDED =
  "the credentials are no longer valid or the user is blocked: authenticate again, or ask an administrator";
