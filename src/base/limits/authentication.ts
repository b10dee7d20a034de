/** Limits on authentication: passwords, failed attempts, tokens and signing keys. */

const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

export const authenticationLimits = {
  /** The longest password that can be set. */
  passwordBytesMax: 4 * KIB,
  /**
   * The highest cost parameters accepted in an imported password hash. At these values, checking one password
   * takes a few seconds. No security guideline recommends that much for a server.
   */
  pbkdf2RoundsMax: 2_000_000,
  argon2KibMax: 256 * KIB,
  argon2KibPassesMax: 1 * MIB,

  /**
   * How long a client waits for its password to be checked before it is told to retry. The check still runs
   * and its result is cached, so that the retry can be answered quickly.
   */
  hashWaitMs: 25_000,
  /**
   * The worker thread that hashes passwords is stopped after being idle for this long, to free the tens of
   * MiB that it uses.
   */
  hashThreadIdleMs: 10_000,
  /**
   * The maximum number of entries in each authentication cache: verified passwords, verified tokens, wrong
   * passwords and failed attempts.
   */
  rememberedMax: 100_000,

  /**
   * The number of different wrong passwords allowed in a burst for one user name from one IP address. After
   * that, one is allowed every `guessPeriodMs`.
   */
  guessesMax: 10,
  guessPeriodMs: 6_000,

  /**
   * The number of wrong tokens that one IP address may try against the external login service before it is
   * rate limited.
   *
   * A password of at least `unguessableLength` characters is probably a token, so it gets this limit too.
   * Such passwords are counted per IP address and user name.
   */
  tokenGuessesMax: 100,
  tokenGuessPeriodMs: 100,
  /**
   * The length from which a password or token is considered impossible to guess.
   *
   * Failed logins with such a long secret are not rate limited if they have no user name. Without a name, the
   * limit would apply to the whole IP address, so one attacker could lock out all clients behind the same
   * proxy.
   */
  unguessableLength: 32,
  /**
   * How long a client's credentials may wait in the queue for the external login service. After that, the
   * attempt is dropped and the client is told to retry.
   */
  questionWaitMs: 25_000,
  /**
   * How long the node remembers that the external login service rejected a client's credentials. It is short,
   * so that a user who was rejected and then signs up is not kept out by the cached rejection.
   */
  refusalCacheMs: 1_000,
  /**
   * How long an HTTP connection stays authenticated after the external login service has accepted its
   * credentials. The next request after that is authenticated again, usually from the node's cache of the
   * service's responses.
   */
  connectionCacheMs: 1_000,
  responseCacheBytesMax: 64 * MIB,
  /**
   * The maximum number of groups that the external login service may return for one client, and likewise of
   * topic permissions. They are limited because they are written to the Raft log with each of the client's
   * sessions and HTTP publishes.
   */
  responseEntriesMax: 256,
  /**
   * The maximum total size of the group names and permitted topic filters that the external login service may
   * return for one client. It equals the size limit of HTTP headers, so the service can return as much as a
   * bearer token could carry.
   */
  responseBytesMax: 16 * KIB,
  responseBodyBytesMax: 64 * KIB,

  cookieMs: 12 * HOUR_MS,
  /** The maximum size of a session cookie. Browsers drop a cookie whose name and value exceed 4,096 bytes. */
  cookieBytesMax: 4_070,

  /**
   * The default lifetime of a ticket, the signed credential in a URL that opens one event stream. It lets a
   * web page keep using the same URL for a whole day.
   */
  ticketMs: 24 * HOUR_MS,
  ticketMsMax: 7 * 24 * HOUR_MS,
  /**
   * The maximum size of a ticket, the signed credential in a URL that opens one event stream. The whole URL
   * must fit in the 8 KiB request line that nginx and Apache accept.
   */
  ticketBytesMax: 6_100,
  /**
   * A signed stream URL (ticket) lists its user's groups. If that list is larger than this, only the groups
   * that affect access to the stream are included. This keeps typical tickets far below `ticketBytesMax`.
   */
  ticketGroupBytesMax: 300,

  /** The maximum number of certificates that one request revokes. `jangada certs revoke` sends a CRL in parts. */
  certificatesPerRequestMax: 1_000,

  /** The lead of an issuer's clock that is allowed for when a token's `nbf` claim is checked, or a user is revoked. */
  issuerAheadMs: 60_000,
  /**
   * The maximum number of signing keys per token issuer. It bounds the cost of verifying a JWT without a key
   * id (`kid`), which has to be tried against every key.
   */
  issuerKeysMax: 100,
  jwksBytesMax: 1 * MIB,
  jwksTimeoutMs: 5_000,
  /**
   * How long fetched JWKS keys are cached. While the issuer is reachable, this bounds how long a key that it
   * has withdrawn is still accepted.
   */
  jwksFreshMs: 300_000,
  /**
   * The minimum wait before a token issuer's keys (JWKS) are fetched again, after a failed fetch or because a
   * token names an unknown key. Without it, any client could trigger a flood of fetches by sending tokens
   * with made-up key ids.
   */
  jwksPauseMs: 10_000,
  /** How long cached JWKS keys stay in use while the issuer is unreachable. */
  jwksOutageMs: 24 * HOUR_MS,
};
