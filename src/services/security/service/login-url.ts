/** The HTTP client for the login service at `--login-url`. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { systemCode } from "../../../../common/errors.ts";
import { ConfigError } from "../../../base/errors.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import { readBody, roundTrip } from "../../../base/runtime/http-request.ts";
import { urgentLookup } from "../../../base/runtime/resolver.ts";
import { isLoopback } from "../../../config/hosts.ts";
import { readLoginSecret } from "../../../config/secret-file.ts";
import type { ServeConfig } from "../../../config/serve-config.ts";
import { trustedPems } from "../authorities.ts";
import type { LoginQuestion } from "../login-question.ts";
import { InvalidResponse } from "./response.ts";

/**
 * The idle timeout for keep-alive connections to the login service. Servers close idle connections after 5 s
 * or more, and firewalls drop them silently.
 */
const IDLE_MS = 4_000;

/**
 * Thrown when the login service is unreachable or returns an unexpected status. The message is written by the
 * node and contains no secrets.
 */
export class NoResponse extends Error {}

export class LoginUrl {
  /** Warnings about settings that are allowed but insecure. */
  readonly warnings: string[] = [];
  readonly #url: URL;
  readonly #agent: http.Agent;
  readonly #secret: string | null;

  /** Throws `ConfigError` if the secret file or the CA file cannot be used. */
  constructor(url: string, files: Pick<ServeConfig, "loginSecretFile" | "loginCa">, nowMs: number) {
    this.#url = new URL(url);
    const { protocol, hostname } = this.#url;
    const secret = files.loginSecretFile === null ? null : readLoginSecret(files.loginSecretFile);
    this.#secret = secret?.text ?? null;
    if (secret?.warning) this.warnings.push(secret.warning);
    if (protocol === "http:" && !isLoopback(hostname.replace(/^\[|\]$/g, "")))
      this.warnings.push(
        "passwords travel unencrypted to --login-url; use https outside a network that you trust",
      );
    const ca = files.loginCa === null ? {} : { ca: authoritiesIn(files.loginCa, nowMs) };
    const { Agent } = protocol === "https:" ? https : http;
    this.#agent = new Agent({ keepAlive: true, timeout: IDLE_MS, lookup: urgentLookup, ...ca });
  }

  /**
   * Posts the credentials to the login service. Resolves with the parsed body, or with `null` if the service
   * rejects them. Rejects with `NoResponse` or `InvalidResponse`.
   */
  readonly ask = async (question: LoginQuestion, { signal }: { signal: AbortSignal }): Promise<unknown> => {
    try {
      const response = await this.#post(JSON.stringify(question), signal);
      // Read the body regardless of the status, so that the connection can be reused.
      const body = await readBody(response, authenticationLimits.responseBodyBytesMax);
      return this.#parseResponse(response.statusCode ?? 0, body);
    } catch (error) {
      if (error instanceof NoResponse || error instanceof InvalidResponse) throw error;
      const code = systemCode(error) || "no code";
      const remedy = /CERT|SIGNATURE/.test(code) ? "; check its certificate, and --login-ca" : "";
      throw new NoResponse(`the connection to it failed (${code})${remedy}`);
    }
  };

  close(): void {
    this.#agent.destroy();
  }

  #post(body: string, signal: AbortSignal): Promise<IncomingMessage> {
    const headers = {
      accept: "application/json",
      "content-type": "application/json",
      "content-length": Buffer.byteLength(body),
      "user-agent": "jangada",
      ...(this.#secret !== null && { authorization: `Bearer ${this.#secret}` }),
    };
    return roundTrip(this.#url, {
      agent: this.#agent,
      method: "POST",
      headers,
      signal,
      send: (request) => request.end(body),
      retriesStale: ({ code }) => code === "ECONNRESET" || code === "EPIPE",
    });
  }

  #parseResponse(status: number, body: Buffer | null): unknown {
    // If this node authenticates itself to the login service with `--login-secret-file`, a 401 means that the
    // service rejected the node, not the client. Report a service failure, instead of telling every client
    // that its password is wrong.
    if (status === 401 && this.#secret !== null)
      throw new NoResponse(
        "it refuses the secret of --login-secret-file (status 401); a client is refused with 403",
      );
    if (status === 401 || status === 403) return null;
    // Do not follow redirects, which could send the password over plain HTTP or to a host that was not
    // configured.
    if (status >= 300 && status < 400)
      throw new NoResponse(`it redirects (status ${status}); give the final address in --login-url`);
    if (status < 200 || status >= 300) throw new NoResponse(`it responds with status ${status}`);
    if (body === null)
      throw new InvalidResponse(`the body has more than ${authenticationLimits.responseBodyBytesMax} bytes`);
    try {
      return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(body));
    } catch {
      throw new InvalidResponse(`the body (status ${status}) is not JSON in UTF-8, such as {"user": "NAME"}`);
    }
  }
}

function authoritiesIn(path: string, nowMs: number): string[] {
  let reason = "it has no certificate in PEM";
  try {
    const pems = readFileSync(path, "latin1").match(/-+BEGIN CERTIFICATE-+[^-]+-+END CERTIFICATE-+/g) ?? [];
    const listed = pems.map((pem) => new X509Certificate(pem));
    if (listed.length > 0) return trustedPems(listed, "serverAuth", nowMs);
  } catch (error) {
    const code = systemCode(error);
    reason = code === "ENOENT" ? "there is no such file" : `the file cannot be read (${code})`;
  }
  throw new ConfigError(`--login-ca: ${reason}: ${JSON.stringify(path)}`);
}
