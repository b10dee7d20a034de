/**
 * Every error that Jangada gives on purpose: one class, one stable code each. Edges map codes to HTTP statuses and
 * MQTT reason codes; docs/errors.md lists them (a test compares).
 */

/** The errors that clients may see. The text gives the remedy; the code never changes. */
export const ERROR_CODES = {
  invalid_topic:
    "the topic name is not valid: 1 to 1024 bytes of UTF-8 without control characters, '+' or '#', at most 128 levels, not beginning with '$'",
  invalid_filter: "the topic filter is not valid: '#' only as the last level, '+' only as a whole level",
  invalid_request: "the request is not valid; the detail says which part",
  invalid_cursor: "the event id is not one of this stream; leave it out, or use ?from=earliest",
  forbidden: "pages of this origin may not change anything here; name it in --cors-origins",
  login_required: "this node asks for a login: give a user name and password, or a token",
  login_failed: "the user name, password or token is not accepted; check it, or ask an administrator",
  not_authorized: "no grant allows this; `jangada access why` explains, `jangada grant` allows it",
  user_exists: "a user of that name exists; change it, or choose another name",
  user_not_found: "there is no such user; `jangada user ls` lists them",
  grant_not_found: "there is no such grant; a revocation names the filter exactly as it was granted",
  issuer_not_found: "there is no such issuer; `jangada issuer ls` lists them",
  access_full:
    "the limit of users and grants is reached; remove some, or replace many grants by one for a group, with %u in its filter",
  upgrade_pending:
    "not every member is known to run a release that can do this, or an edge runs an older one; upgrade or start the others, then retry",
  quota_exceeded:
    "the user's limit of connections or subscriptions is reached; close some, or raise it with `jangada user limit`",
  rate_limited:
    "the user publishes or tries to log in faster than allowed; wait, or raise the rate with `jangada user limit`",
  misdirected_request:
    "this node does not answer to the name in Host: name it in --http-hosts, or ask for an address or localhost",
  topic_not_found: "there is no such topic; publish to it or POST /topics to create it",
  topic_exists: "a topic of that name exists; PATCH it to change its retention",
  session_not_found: "there is no session of that client id; GET /sessions lists them",
  session_displaced: "another connection has taken over the session; use that one",
  too_many_sessions: "the limit of stored sessions is reached; let some expire or DELETE /sessions/:id",
  consumer_not_found: "there is no consumer of that name; `jangada consumer ls` lists them",
  consumer_exists: "a consumer of that name exists; change it, or choose another name",
  consumer_changed: "the consumer was changed by another request at the same time; send this one again",
  consumer_pushed: "the cluster pushes this consumer to its address; add another consumer to pull from",
  job_not_found:
    "the consumer has no failing job and no dead letter with that id; `jangada consumer failing` and `jangada consumer dead` list them",
  too_many_consumers: "the limit of consumers is reached; remove some with `jangada consumer rm`",
  alarm_not_found: "there is no alarm rule of that name; `jangada alarm ls` lists them",
  too_many_alarms: "the limit of alarm rules is reached; remove some, or replace many by one with a wildcard",
  rule_not_found: "no retention rule has exactly this filter; `jangada retention ls` lists them",
  too_many_rules:
    "the limit of retention rules is reached; remove some, or replace many by one with a wildcard",
  retained_not_found: "the topic has no retained message",
  retained_not_json:
    "the retained message is not JSON, so it cannot be patched; replace it with a retained publish",
  precondition_failed:
    "the retained message is not as the condition asks, so nothing was changed; read it again, and decide anew",
  lease_lost:
    "the job is finished or its lease has ended, so nothing was changed; stop working on it, and extend leases in time",
  delayed_not_found:
    "no delayed message waits under that topic and key: it was published or cancelled; GET /delayed lists them",
  no_reply:
    "no reply came in time, and the request is not delivered any more, though it may have been; check that a responder is subscribed and answers to the Response Topic, name its own topic in ?reply=, or allow a longer ?timeout=",
  client_not_connected:
    "no MQTT client with that id is connected, so nothing was published; try again when it is back",
  not_found: "there is nothing at this path; GET /openapi.json lists the routes",
  method_not_allowed: "the path exists but not with this method",
  upgrade_required:
    "this path speaks MQTT over WebSocket: connect to it with a WebSocket client and the subprotocol mqtt",
  payload_too_large: "the payload is larger than --max-payload-bytes allows",
  batch_too_large: "a batch holds at most 10,000 messages; send several",
  too_many_topics: "the node has reached its limit of topics; delete topics or raise --max-topics",
  too_many_connections:
    "the node has reached its limit of connections; close some or raise --max-connections",
  too_many_subscriptions:
    "the connection has reached its limit of subscriptions; unsubscribe or use a wildcard",
  retained_full: "the limit of retained messages is reached; delete some by retaining an empty payload",
  delayed_full:
    "the quota of delayed messages is reached; wait until some are due, or cancel some with DELETE /delayed",
  retention_full:
    "the budget of the topic's retention rule is full, and the rule refuses new messages; `jangada retention why TOPIC` names it: raise its bytes, or delete some of its topics",
  idempotency_conflict: "this Idempotency-Key was used with another request; use a new key",
  unsupported_media_type: "this route does not take that content type",
  not_acceptable: "this route cannot answer in the type that Accept asks for",
  member_unknown: "there is no member of that id; GET /cluster lists them",
  member_exists: "a member of that id exists with another address or another data directory; choose a new id",
  member_removed: "a member of that id was removed; ids are never used again: choose a new one",
  change_pending: "another change of membership is under way; retry when it is done",
  quorum_at_risk: "the change would leave too few voters that are alive; start or replace members first",
  give_up_refused: "the damaged messages were not given up; see jangada damage ls",
  transfer_failed: "no other member took over as leader in time; the old leader stays",
  no_leader: "the cluster has no leader now; retry after the Retry-After seconds",
  outcome_unknown:
    "this node does not know whether the request was committed; ask again with the same Idempotency-Key",
  not_ready: "the node cannot serve yet; retry after the Retry-After seconds",
  overloaded: "too many requests are waiting to be committed; retry after the Retry-After seconds",
  disk_full: "the disk is full; writes are refused until there is room",
  memory_full:
    "the memory is full: new topics, retained and delayed messages, sessions and subscriptions are refused; delete some, or give the node more memory",
  shutting_down: "the node is stopping; use another node or retry",
  internal: "the node failed to do this; its log says why",
} as const;

export type ErrorCode = keyof typeof ERROR_CODES;

/** An expected failure with a stable code. `detail` is for people; `retryAfterSeconds` is set where waiting helps. */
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

/** A bad flag, variable or configuration value: exit code 2 and one line. */
export class ConfigError extends Error {
  constructor(message: string) {
    super(message);
    this.name = "ConfigError";
  }
}

export { assertInvariant, FatalError } from "../../common/errors.js";

/** The detail of `memory_full` for a connection, a stream or a filter that only this node would hold. */
export const NO_MEMORY_FOR_CLIENTS =
  "this node has no memory for more clients or subscriptions: use another node, delete topics or sessions over HTTP, or give it more memory";

/** The reason that a paused member gives for serving no clients. */
export const PAUSED =
  "this member's disk is full and it is behind the cluster: use another member, and delete topics or shorten their retention there";

/** The detail of `login_failed` for a login that was right once, from an edge or from the state machine. */
export const LOGIN_ENDED =
  "the login has ended or the user is blocked: log in again, or ask an administrator";
