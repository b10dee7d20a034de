/** The question that a node asks a login service, and the answer. It is the package's public typing, so it imports nothing. */

/** Plain data. `--login-url` gets the same as JSON. A field that the client did not send is "". */
export interface LoginQuestion {
  /** MQTT over WebSocket is "mqtt". */
  readonly protocol: "mqtt" | "http";
  /** The name from MQTT's CONNECT or from HTTP Basic. */
  readonly user: string;
  /** "" only if there is a `token`. Bytes that are not UTF-8 appear as U+FFFD. */
  readonly password: string;
  /** The exact bytes of a password that is not UTF-8. Other passwords do not have this field. */
  readonly passwordBase64?: string;
  /** From `Authorization: Bearer`. An MQTT client sends a token as its password. */
  readonly token: string;
  /** The MQTT client id. */
  readonly clientId: string;
  /** The client's IP address, without a port. */
  readonly address: string;
}

export interface LoginGrant {
  readonly right: "read" | "write";
  /** A topic filter, in which `%u` stands for the user, `%c` for the client id and `%%` for a percent sign. */
  readonly filter: string;
}

/** What a token would carry. */
export interface LoginAnswer {
  /** It need not be the name in the question. */
  readonly user: string;
  /** With or without their `@`. Built-in groups such as `@admins` are left out. */
  readonly groups?: readonly string[] | undefined;
  /** Rights of this login, in addition to those that the cluster grants to its user and groups. */
  readonly grants?: readonly LoginGrant[] | undefined;
  /** Seconds until the login ends. Without an expiry it lasts as long as its connection. */
  readonly expiresIn?: number | undefined;
  /** The time at which the login ends, in JSON as ISO 8601 with a time zone. If both are given, the earlier counts. */
  readonly expiresAt?: Date | string | undefined;
}

/**
 * `null`, `undefined` and `false` refuse the client. An exception, or any other value that is not an answer, is a failure of the
 * service: the client is told to try again. `signal` aborts when the node no longer waits.
 */
export type Authenticate = (
  credentials: LoginQuestion,
  options: { readonly signal: AbortSignal },
) => LoginAnswer | null | undefined | false | Promise<LoginAnswer | null | undefined | false>;
