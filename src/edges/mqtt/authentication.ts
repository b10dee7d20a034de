/** Enhanced authentication (MQTT 5.0, 4.12), at CONNECT and again later. The connection is not read while an asynchronous step runs. */
import { asError } from "../../../common/errors.js";
import type { AuthConversation, AuthStep } from "../../security/enhanced-auth.js";
import type { Client } from "./client.js";
import { type Connection, Hold } from "./connection.js";
import { decodeAuth, encodeAuth } from "./packets/auth.js";
import { Reason } from "./packets/reason-codes.js";
import { PacketRefused } from "./packets/refusal.js";

export interface AuthenticationOptions {
  readonly connection: Connection;
  readonly conversation: AuthConversation;
  readonly method: string;
  /** `data` is the method's final Authentication Data. */
  readonly onSuccess: (data: Uint8Array | null) => void;
}

export class Authentication {
  readonly method: string;
  readonly #options: AuthenticationOptions;

  constructor(options: AuthenticationOptions) {
    this.method = options.method;
    this.#options = options;
  }

  /** Passes the client's data to the method. Answers with AUTH 0x18, calls `onSuccess`, or ends the connection with 0x87. */
  step(data: Uint8Array | null): void {
    const { connection, conversation } = this.#options;
    let step: AuthStep | Promise<AuthStep>;
    try {
      step = conversation.next(data);
    } catch (error) {
      step = failure(error);
    }
    if (!(step instanceof Promise)) {
      this.#take(step);
      return;
    }
    connection.hold(Hold.Authentication);
    void step.catch(failure).then((result) => {
      if (!connection.isOpen) return;
      connection.release(Hold.Authentication);
      this.#take(result);
    });
  }

  #take(step: AuthStep): void {
    const { connection, method, onSuccess } = this.#options;
    if (step.kind === "success") onSuccess(step.data);
    else if (step.kind === "failure") connection.refuse("not_authorized", step.detail);
    else connection.reply(encodeAuth(Reason.ContinueAuthentication, method, step.data));
  }
}

function failure(error: unknown): AuthStep {
  return { kind: "failure", detail: `the authentication failed: ${asError(error).message}` };
}

/** Re-authentication (4.12.1); the client's other packets are served meanwhile. Throws `PacketRefused`. */
export function handleAuth(client: Client, bytes: Buffer, start: number, end: number): void {
  const { reason, method, data } = decodeAuth(bytes, start, end);
  if (method !== client.connect.authMethod) {
    throw new PacketRefused("protocol_violation", "AUTH with another method than CONNECT (MQTT-4.12.1-1)");
  }
  const isBeginning = reason === Reason.ReAuthenticate;
  if (isBeginning !== (client.reauthentication === null)) {
    throw new PacketRefused("protocol_violation", "AUTH out of turn");
  }
  client.reauthentication ??= begin(client, method);
  client.reauthentication.step(data);
}

function begin(client: Client, method: string): Authentication {
  const { connection, connect, id: clientId, context } = client;
  const { userName } = connect;
  const subject = { clientId, userName, password: null, address: connection.address, isAgain: true };
  const conversation = context.enhancedAuthentication.begin(method, subject);
  if (conversation === null) {
    throw new PacketRefused("bad_authentication_method", "an authentication method that is not served");
  }
  const onSuccess = (data: Uint8Array | null): void => {
    client.reauthentication = null;
    client.answer(encodeAuth(Reason.Success, method, data));
  };
  return new Authentication({ connection, conversation, method, onSuccess });
}
