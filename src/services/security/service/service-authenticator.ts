/**
 * Authenticates clients by asking an external login service. Before the first login, this module commits a
 * command that enables such logins for the whole cluster. Until then, the state machine would reject the
 * service's users.
 */
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import { newSigningKey } from "../cookies.ts";
import type { LoginQuestion } from "../login-question.ts";
import type { Verdicts } from "./login-service.ts";
import type { ServiceIdentity } from "./response.ts";

const RETRY_MS = 1_000;

export class ServiceAuthenticator {
  readonly #verdicts: Verdicts;
  readonly #broker: Pick<NodeBroker, "state" | "submit">;
  readonly #log: RateLimitedLog;
  readonly #stopTrying: Cancel;
  #announcing: Promise<JangadaError | null> | null = null;

  constructor(
    verdicts: Verdicts,
    broker: Pick<NodeBroker, "state" | "submit">,
    clock: Clock,
    logger: Logger,
  ) {
    this.#verdicts = verdicts;
    this.#broker = broker;
    this.#log = new RateLimitedLog(logger, clock);
    // Keep trying to tell the cluster that a login service is in use, even if no client logs in. That makes
    // all nodes require authentication. Until it succeeds, a node that has no login service configured may
    // still let anyone in.
    this.#stopTrying = clock.every(RETRY_MS, () => void this.announce());
  }

  /**
   * Records in the access rules that a login service is in use, which makes the whole cluster require
   * authentication. Resolves with `null` once that is recorded, or with the error that prevented it.
   */
  async announce(): Promise<JangadaError | null> {
    if (this.#broker.state.access.usesLoginService) {
      this.#stopTrying();
      return null;
    }
    const changes = [{ op: "set-key", key: newSigningKey() }, { op: "use-login-service" }] as const;
    this.#announcing ??= new Promise<JangadaError | null>((resolve) =>
      this.#broker.submit({ kind: "change-access", changes }, (result) =>
        resolve(result.kind === "failed" ? this.#obstacle(result.code) : null),
      ),
    ).finally(() => {
      this.#announcing = null;
    });
    return await this.#announcing;
  }

  /**
   * Authenticates a client through the login service, and returns `null` if it is rejected. Throws or rejects
   * like `Verdicts.verdictOn`.
   */
  logIn(question: LoginQuestion): Identity | null | Promise<Identity | null> {
    const { revision, usesLoginService } = this.#broker.state.access;
    if (!usesLoginService)
      return this.announce().then((obstacle) => (obstacle ? Promise.reject(obstacle) : this.logIn(question)));
    const verdict = this.#verdicts.verdictOn(question);
    const identityOf = (accepted: ServiceIdentity | null): Identity | null =>
      accepted && this.#identityOf(accepted, revision);
    return verdict instanceof Promise ? verdict.then(identityOf) : identityOf(verdict);
  }

  close(): void {
    this.#stopTrying();
  }

  #identityOf(accepted: ServiceIdentity, revision: number): Identity | null {
    const { user } = accepted;
    if (!this.#broker.state.access.user(user)?.password)
      return { by: "service", ...accepted, issuer: "", revision };
    const text = "the login service has named a user who has a password here, so the client was refused";
    this.#log.warn("local user", { user }, text);
    return null;
  }

  #obstacle(code: string): JangadaError {
    const detail = `the login service is not in use yet (${code})`;
    this.#log.warn(code, { code }, detail);
    return new JangadaError("not_ready", detail, { retryAfterSeconds: 5 });
  }
}
