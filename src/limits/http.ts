/** What HTTP, its event streams and WebSockets take and give. A part of `limits`. */
const KIB = 1024;
const MIB = 1024 * KIB;

export const httpLimits = {
  /** Filters in one GET /stream. */
  streamFiltersMax: 64,
  /** History page. */
  historyLimitMax: 1_000,
  historyLimitDefault: 100,
  historyBytesMax: 8 * MIB,
  listLimitMax: 1_000,
  listLimitDefault: 100,

  /**
   * One WebSocket message: it is gathered before any of it is read. Browsers' clients put all that they have to say into one, so it is some
   * times the largest packet; it is never less than that (`--max-payload-bytes`).
   */
  webSocketMessageBytesMax: 4 * MIB,

  /** A ping this often keeps proxies awake that end a WebSocket after a minute without a word, as nginx does unless it is told otherwise. */
  webSocketPingPeriodMs: 25_000,

  /** HTTP request headers (Node's default, said aloud) and bodies of management requests. */
  headerBytesMax: 16 * KIB,
  managementBodyBytesMax: 64 * KIB,
  /** The body of PUT /access and POST /access/import: 50,000 users with two grants each are about 22 MiB as an indented document. */
  accessDocumentBytesMax: 32 * MIB,
  /** How long a refusal waits for rules that this node may not have applied yet. */
  accessCatchUpMs: 500,
  /** HTTP: `Host` headers that were looked at and are right. There are few, but who asks may write `localhost` in any number of ways. */
  hostsRememberedMax: 64,
  /** HTTP: user properties in the headers of one publish. */
  userPropertiesMax: 256,
  /** HTTP: properties of a message in the headers of an answer: more would not get through most clients and proxies. */
  propertyHeaderBytesMax: 4 * KIB,
  /** HTTP publish bodies that have begun and are not complete, all connections together: slow senders must not fill the memory. */
  httpBodyBytesUnderWayMax: 64 * MIB,
  /**
   * HTTP bodies may take any time, but a request that brings less than this for so long is given up: 4 kbit/s, less than any line that a page or a
   * device has.
   */
  httpBodyBytesPerSecondMin: 500,
  httpBodyPatienceMs: 30_000,
  /**
   * How long an HTTP connection may be idle. A proxy or a client that takes one which is just being closed loses what it sends, and does not repeat
   * a POST: so the other side has to close first. Load balancers in clouds keep theirs for up to ten minutes.
   */
  httpKeepAliveMs: 620_000,
  /** HTTP answers that are more than small and that nobody has read yet, all connections together. */
  httpAnswerBytesMax: 64 * MIB,
  /** HTTP requests of one connection behind the one that is being answered, and those of all connections that have not begun. */
  httpPipelinedMax: 1_024,
  httpPipelinedHeldMax: 8_192,
  /** SSE: a comment this often keeps proxies awake; `retry:` tells browsers how long to wait before reconnecting. */
  sseCommentPeriodMs: 15_000,
  sseRetryMs: 1_000,
};
