/** From a client's credentials to the question for a login service. */
import { isUtf8 } from "node:buffer";
import type { Credentials } from "./credentials.js";
import type { LoginQuestion } from "./login-question.js";

/** Of so many characters in a row, a text is taken to quote a secret. */
const QUOTE_LENGTH = 4;

/**
 * A name without a password is a token, as devices with an access key and `curl -u KEY:` send it. A service thus never sees a name with an
 * empty password, which LDAP would take for an anonymous login and accept.
 */
export function questionOf(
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

/** The errors of databases and parsers quote their input, whole or in part. Some devices send their token as the name. */
export function quotesSecret(text: string, question: LoginQuestion): boolean {
  const { user, password, passwordBase64 = "", token } = question;
  return [user, password, passwordBase64, token].some((secret) => {
    if (secret.length < QUOTE_LENGTH) return secret !== "" && secret !== user && text.includes(secret);
    for (let end = QUOTE_LENGTH; end <= text.length; end += 1)
      if (secret.includes(text.slice(end - QUOTE_LENGTH, end))) return true;
    return false;
  });
}
