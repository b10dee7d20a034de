/**
 * Connects a node's worker processes to its main process for three things that must work across the whole
 * node: per-user quotas, the limit on password guesses, and calls to the external authentication service.
 */

import { authenticationLimits } from "../base/limits/limits.ts";
import { type Cancel, systemClock as clock } from "../base/runtime/clock.ts";
import type { Feeds } from "../replica/feed/feeds.ts";
import type { Uplink } from "../replica/feed/uplink.ts";
import type { LoginQuestion } from "../services/security/login-question.ts";
import type { Passwords } from "../services/security/password-checker.ts";
import type { Verdicts } from "../services/security/service/login-service.ts";
import type { ServiceIdentity } from "../services/security/service/response.ts";
import {
  handlePasswordCheck,
  NodePasswords,
  type PasswordCheckRequest,
  type PasswordCheckResponse,
} from "../services/security/shared/node-passwords.ts";
import {
  type AuthenticationResponse,
  toAuthenticationResponse,
} from "../services/security/shared/node-requests.ts";
import { nodeVerdicts } from "../services/security/shared/node-verdicts.ts";
import {
  UsageLedger,
  type UsageReport,
  type UsageResponse,
} from "../services/security/shared/usage-ledger.ts";
import { UsageReporter } from "../services/security/shared/usage-reporter.ts";
import type { UsageRow, UsageTracker } from "../services/security/usage.ts";

/**
 * The timeout of a worker's authentication request to the main process. It is longer than the main process
 * takes for any such request.
 */
const AUTHENTICATION_TIMEOUT_MS = 2 * authenticationLimits.hashWaitMs;

interface OwnProcess {
  readonly nodeId: string;
  readonly feeds: Feeds;
  readonly usage: UsageTracker;
  readonly passwords: Pick<Passwords, "fits">;
  readonly verdicts: Verdicts | null;
  /** Returns the names of the running workers. */
  readonly workers: () => readonly string[];
}

/**
 * Sets up the node's main process to do two jobs for its worker processes: check their clients' credentials,
 * and add up each user's quota usage across the node. Call this before any worker connects.
 *
 * The main process serves clients itself while no worker is available, so the totals include those clients
 * too.
 */
export function serveSharedLimits({
  nodeId,
  feeds,
  usage,
  passwords,
  verdicts,
  workers,
}: OwnProcess): Cancel {
  let alive = new Set<string>();
  const ledger = new UsageLedger(clock, (process) => alive.has(process));
  const current = (): UsageLedger => {
    alive = new Set([nodeId, ...workers()]);
    return ledger;
  };
  const take = (process: string, reports: readonly UsageReport[]): readonly UsageResponse[] => {
    const book = current();
    return reports.map((report) => book.take(process, report));
  };
  feeds.handle("usage", async ({ reports }, from) => ({
    params: { answers: take(from, reports as readonly UsageReport[]) },
  }));
  feeds.handle("password", async ({ question }) => ({
    params: await handlePasswordCheck(passwords, question as PasswordCheckRequest),
  }));
  feeds.handle("login", async ({ question }) => ({
    params: await toAuthenticationResponse(() => verdicts?.verdictOn(question as LoginQuestion) ?? null),
  }));
  // Fetch a worker's per-user quota usage. If the worker does not respond, leave it out rather than fail the
  // whole list.
  const rowsAt = (worker: string): Promise<readonly UsageRow[]> =>
    feeds.ask(worker, "usage-rows").then(
      ({ params }) => params["rows"] as readonly UsageRow[],
      () => [],
    );
  const reporter = new UsageReporter({
    clock,
    send: async (reports) => take(nodeId, reports),
    limited: () => current().all(),
    rowsElsewhere: async () => (await Promise.all(workers().map(rowsAt))).flat(),
  });
  usage.sharing = reporter;
  return () => reporter.stop();
}

export function passwordsOfNode(uplink: Uplink): Pick<Passwords, "fits"> {
  return new NodePasswords(
    async (question) =>
      (await uplink.call("password", { question }, AUTHENTICATION_TIMEOUT_MS))
        .params as PasswordCheckResponse,
  );
}

export function verdictsOfNode(uplink: Uplink): Verdicts {
  return nodeVerdicts(
    async (question) =>
      (await uplink.call("login", { question }, AUTHENTICATION_TIMEOUT_MS))
        .params as AuthenticationResponse<ServiceIdentity | null>,
  );
}

/**
 * Starts reporting this worker's per-user usage to the main process. Call this before the worker accepts its
 * first client.
 */
export function reportUsageToNode(uplink: Uplink, usage: UsageTracker): Cancel {
  uplink.handle("usage-rows", async () => ({ params: { rows: await usage.rows() } }));
  const reporter = new UsageReporter({
    clock,
    send: async (reports) =>
      (await uplink.call("usage", { reports })).params["answers"] as readonly UsageResponse[],
    limited: () => [],
    rowsElsewhere: async () => [],
  });
  usage.sharing = reporter;
  return () => reporter.stop();
}
