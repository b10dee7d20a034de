/** Converts a client's credentials into the request for a login service. */
import { isUtf8 } from "node:buffer";
import type { Credentials } from "./credentials.ts";
import type { LoginQuestion } from "./login-question.ts";

/** The number of consecutive characters that a text must share with a secret to count as quoting it. */
const QUOTE_LENGTH = 4;

/**
 * Builds the request that asks the external login service to check a client's credentials.
 *
 * A user name without a password is passed as a token, because that is how some devices and `curl -u KEY:`
 * send an access key. This also protects a service backed by LDAP, which would accept any name with an empty
 * password as an anonymous bind.
 */
export function loginRequestOf(
  credentials: Extract<Credentials, { kind: "password" | "bearer" }>,
  from: string,
): LoginQuestion {
  const address = from.replace(/^\[|\]$/g, "").replace(/^::ffff:(?=\d+\.)/, "");
  if (credentials.kind === "bearer")
    return { protocol: "http", user: "", password: "", token: credentials.token, clientId: "", address };
  const { user, clientId } = credentials;
  const client = {
    protocol: clientId === undefined ? "http" : "mqtt",
    clientId: clientId ?? "",
    address,
  } as const;
  const bytes = Buffer.from(credentials.password);
  if (bytes.length === 0) return { ...client, user: "", password: "", token: user };
  const exact = isUtf8(bytes) ? {} : { passwordBase64: bytes.toString("base64") };
  return { ...client, user, password: bytes.toString(), ...exact, token: "" };
}

/**
 * Returns whether `text` contains part of the client's credentials. Database and parser errors often quote
 * their input. The user name is checked too, because some devices send their token as the name.
 */
export function quotesSecret(text: string, question: LoginQuestion): boolean {
  const { user, password, passwordBase64 = "", token } = question;
  return [user, password, passwordBase64, token].some((secret) => {
    if (secret.length < QUOTE_LENGTH) return secret !== "" && secret !== user && text.includes(secret);
    for (let end = QUOTE_LENGTH; end <= text.length; end += 1)
      if (secret.includes(text.slice(end - QUOTE_LENGTH, end))) return true;
    return false;
  });
}
