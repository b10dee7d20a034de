/** The limits of the HTTP server. They are read through `limits` in limits.ts. */

const KIB = 1024;
const MIB = 1024 * KIB;

/** Limits on HTTP requests, event streams and WebSockets. */
export const httpLimits = {
  /** The maximum number of topic filters in one stream, history read or ticket. */
  streamFiltersMax: 1_000,
  /** The maximum number of streams in one response of `POST /streams`. */
  sharedStreamsMax: 256,
  /** The maximum size of the body of `POST /stream` and `POST /streams`. */
  streamBodyBytesMax: 512 * KIB,
  /** The maximum number of messages in one page of history. */
  historyLimitMax: 1_000,
  historyLimitDefault: 100,
  historyBytesMax: 8 * MIB,
  /**
   * The maximum size of one HTTP page of message history after JSON encoding. It is twice the limit on the
   * raw messages (`historyBytesMax`), which is enough for ordinary payloads. It matters for payloads full of
   * control characters, each of which JSON expands to six bytes.
   */
  historyTextBytesMax: 16 * MIB,
  /**
   * The largest N in `?last=N`, with which a subscriber asks for the N most recent stored messages. It is
   * limited because finding them keeps each message's sequence number in memory.
   */
  lastMax: 100_000,
  listLimitMax: 1_000,
  listLimitDefault: 100,

  /**
   * The interval between WebSocket pings. They keep the connection open through proxies with a one-minute
   * idle timeout, the default of nginx.
   */
  webSocketPingPeriodMs: 25_000,

  /** The maximum size of a request's headers, equal to Node's default. */
  headerBytesMax: 16 * KIB,
  managementBodyBytesMax: 64 * KIB,
  /**
   * The maximum number of objects in one JSON document of an HTTP request body, unless the route sets its own
   * limit. Many tiny objects take far more memory when parsed than as text.
   */
  bodyEntriesMax: 10_000,
  /**
   * The default number of requests that one HTTP GET route handles concurrently. Further requests are queued
   * for up to `httpTurnWaitMs`.
   */
  httpReadsAtOnce: 4,
  httpTurnWaitMs: 30_000,
  /**
   * The maximum body size of `PUT /access` and `POST /access/import`. An indented document of 50,000 users
   * with two grants each takes about 22 MiB.
   */
  accessDocumentBytesMax: 32 * MIB,
  /**
   * Before a node denies an HTTP request, it waits up to this long to catch up with the Raft leader. The user
   * or permission that the request needs may have just been added, in an entry that this node has not applied
   * yet.
   */
  accessCatchUpMs: 500,
  /**
   * How long a logout request waits for Raft to commit the revocation of its session cookie. The response
   * clears the cookie in the browser, so it must be sent before `@jangada/client` times out after 5 s.
   */
  logoutWaitMs: 2_000,
  /**
   * The maximum number of accepted `Host` header values that are cached. Without a bound, a client could grow
   * the cache forever, because names such as `a.localhost` and `b.localhost` are all accepted.
   */
  hostsRememberedMax: 64,
  /** The maximum number of user properties in the headers of one HTTP publish. */
  userPropertiesMax: 256,
  /**
   * The maximum size of the message properties sent as HTTP response headers. Most clients and proxies would
   * reject more.
   */
  propertyHeaderBytesMax: 4 * KIB,
  /**
   * The slowest rate at which a client may upload an HTTP request body: 4 kbit/s, below any real network. An
   * upload that stays slower for `httpBodyTimeoutMs` is aborted. There is no limit on its total duration.
   */
  httpBodyBytesPerSecondMin: 500,
  httpBodyTimeoutMs: 30_000,
  /**
   * The idle timeout of an HTTP connection. It exceeds the ten minutes for which cloud load balancers keep
   * idle connections, so that the load balancer closes first. If the server closed first, a POST sent at that
   * moment would be lost and not retried.
   */
  httpKeepAliveMs: 620_000,
  /**
   * The limits on HTTP requests that publish a message and wait for a reply: how many may wait in one
   * process, and for how long. The longest wait is four minutes, because a caller that uses Node's `fetch`
   * gives up after five.
   */
  waitingRequestsMax: 10_000,
  requestTimeoutMsMax: 240_000,
  /**
   * The size of each process's cache of replies to recent request-reply calls. A client that retries such a
   * call can get its reply from this cache.
   */
  recentReplyBytesMax: 4 * MIB,
  /**
   * The maximum size of a JSON field value that the broker compares. It applies in two places:
   *
   * - The correlation field, such as `id`, by which a reply is matched to its request.
   * - A string that is tested by a condition, such as `state = open` in an alarm rule.
   */
  matchedFieldBytesMax: 1 * KIB,
  /**
   * The limits on backup downloads: how many a node serves at once, and how long one may make no progress. A
   * stalled download must not last forever, because deleted messages cannot be removed from disk while a
   * backup is running.
   */
  backupsMax: 4,
  backupStallMs: 120_000,
  /** The limits on queued pipelined HTTP requests: per connection, and across all connections. */
  httpPipelinedMax: 1_024,
  httpPipelinedHeldMax: 8_192,
  /**
   * The maximum number of concurrent streams on one HTTP/2 connection: enough for twenty browser tabs with
   * fifty each.
   */
  http2StreamsMax: 1_000,
  /** The HTTP/2 flow control windows for incoming data: per stream, and per connection. */
  http2StreamWindowBytes: 128 * KIB,
  http2ConnectionWindowBytes: 4 * MIB,
  /**
   * The memory that one HTTP/2 connection may use before its new streams are refused. Unsent response data
   * counts towards it. A buffer that is queued on several streams counts once for each.
   */
  http2SessionBytesMax: 256 * MIB,
  /**
   * The rate limit on stream resets, PING and SETTINGS frames of one HTTP/2 connection: the burst size, and
   * the sustained rate.
   */
  http2ControlBurst: 2_000,
  http2ControlPerSecond: 200,
  /**
   * The interval between the keep-alive comments on an SSE stream, which keep proxies from closing it as
   * idle. The next field, `sseRetryMs`, tells clients how long to wait before reconnecting.
   */
  sseCommentPeriodMs: 15_000,
  sseRetryMs: 1_000,
  /**
   * The interval between the HTTP/2 PINGs that check whether an SSE client is still connected. They are sent
   * to clients whose online status (presence) the broker publishes. A client counts as gone if it does not
   * respond within `presencePingPeriodsMax` intervals.
   */
  presencePingPeriodMs: 12_000,
  presencePingPeriodsMax: 2,
  /**
   * How often the server closes an HTTP/1.1 SSE stream to check that its client is still there. HTTP/1.1 has
   * no PING, but a client that reconnects is evidently alive. This is done only if the broker publishes the
   * client's online status, and the client reconnects automatically.
   *
   * The client is told to reconnect after `renewalRetryMs`. It has at least `renewalGraceMs` to do so before
   * it is shown as offline.
   */
  presenceRenewalMs: 60_000,
  renewalRetryMs: 250,
  renewalGraceMs: 5_000,
};
