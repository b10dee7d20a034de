/** Port: enhanced authentication (MQTT 5.0, 4.12), an exchange of challenges and responses. The edge carries the bytes, and the method interprets them. */

/** The client that is being authenticated. */
export interface AuthSubject {
  readonly clientId: string;
  readonly userName: string | null;
  /** From CONNECT; `null` for none, and in a re-authentication. */
  readonly password: Uint8Array | null;
  /** The client's `host:port`. */
  readonly address: string;
  /** True in a re-authentication (4.12.1). */
  readonly isAgain: boolean;
}

/** The method's response to the client's data. */
export type AuthStep =
  /** `data` is the next challenge. */
  | { readonly kind: "continue"; readonly data: Uint8Array | null }
  | { readonly kind: "success"; readonly data: Uint8Array | null }
  /** The connection ends with 0x87; `detail` goes into the log and the reason string. */
  | { readonly kind: "failure"; readonly detail: string };

/** One authentication. A thrown error counts as failure. */
export interface AuthConversation {
  /** Takes the Authentication Data of CONNECT, then of each AUTH; `null` for none. Calls never overlap. */
  next(data: Uint8Array | null): AuthStep | Promise<AuthStep>;
}

export interface EnhancedAuthentication {
  /** A conversation by the method that the client names; `null` when it is not served. */
  begin(method: string, subject: AuthSubject): AuthConversation | null;
}

/** No method is served: CONNECT with one is refused (MQTT-4.12.0-1). */
export const NO_ENHANCED_AUTHENTICATION: EnhancedAuthentication = { begin: () => null };
