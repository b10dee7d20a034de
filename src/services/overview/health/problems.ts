/**
 * Pure functions that turn statistics into the health warnings of GET /overview. Each warning is an
 * `OverviewProblem`, with a cause and a remedy.
 */
import {
  escaped,
  formatBytes,
  formatNumber,
  formatSpan,
  quoted,
  shellPrintfExpression,
} from "../../../../common/format.ts";
import { ANONYMOUS } from "../../../base/access/model.ts";
import type { MemoryUse } from "../../../base/limits/limits.ts";
import { isEdge, nodeOfProcess, nodeOfWorker } from "../../../state-machine/effects.ts";
import type { ClientRow, Lag, NodeReport, OverviewProblem } from "../base/report.ts";

/**
 * The cluster overview shows a warning when more than this fraction of a disk, of memory or of a limit is in
 * use.
 */
export const HIGH = 0.8;
/**
 * The thresholds for reporting a client as flooding. Its messages or bytes per second must reach both the
 * value given here and the average of all other clients multiplied by `times`.
 */
const FLOOD = { messagesIn: 500, bytesIn: 5 * 1024 * 1024, times: 10 };
/**
 * The thresholds for reporting a subscriber as slow. It must be at least `messages` behind. For a client, one
 * of these must also hold:
 *
 * - At its current delivery rate, the backlog would take at least `seconds` to deliver.
 * - The backlog grows by more messages per second than the client receives.
 */
export const SLOW = { messages: 1_000, seconds: 2 };
export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
/**
 * The `kind` of the warning that a user is close to one of its limits. Only administrators see it, as only
 * they may read limits.
 */
export const USER_LIMIT = "user_limit";
/**
 * The smallest per-user limit for which high usage is reported. Smaller limits, such as one connection per
 * device, are expected to be fully used.
 */
const USER_LIMIT_MIN = 10;
const USERS_NAMED_MAX = 5;
const COUNTED = ["connections", "subscriptions"] as const;
type Counted = (typeof COUNTED)[number];

export interface LimitUsage {
  readonly subject: string;
  readonly used: number;
  readonly max: number;
  readonly remedy: string;
  /** Whether idle topics are evicted at the limit, so that reaching it refuses nothing. */
  readonly makesRoom?: boolean;
  /**
   * Whether the limit applies to replicated state. Its usage is then the same on all nodes and is reported
   * once.
   */
  readonly isReplicated?: boolean;
}

export interface DiskUse {
  readonly state: string;
  readonly freeBytes: number;
  readonly totalBytes: number;
}

export function problem(
  kind: string,
  isCritical: boolean,
  fields: Pick<OverviewProblem, "cause" | "remedy"> & Partial<OverviewProblem>,
): OverviewProblem {
  return {
    kind,
    severity: isCritical ? "critical" : "warning",
    node: null,
    subject: "",
    topics: [],
    ...fields,
    cause: escaped(fields.cause),
  };
}

export const whole = (value: number): string => formatNumber(Math.round(value));
const percent = (part: number): string => `${Math.floor(100 * part)}%`;

/**
 * Yields a warning for each edge node or worker process in `silent`, the processes that did not respond to
 * the overview query. A worker is skipped if its main process did not respond either.
 */
export function* silenceProblems(silent: readonly string[]): Iterable<OverviewProblem> {
  for (const name of silent.filter(isEdge)) {
    const node = nodeOfWorker(name);
    if (node === null)
      yield problem("edge_silent", false, {
        node: name,
        cause: `Edge ${name} does not respond, so its clients are left out here.`,
        remedy: "Read its log, and check its CPU and its network.",
      });
    else if (!silent.includes(node))
      yield problem("worker_silent", false, {
        node,
        cause: `A worker of node ${node} does not respond, so its clients are left out here.`,
        remedy: "Read the node's log, and check that the machine has a core for each worker.",
      });
  }
}

/**
 * Returns the cluster overview's warning that a user has filled its disk quota on `node`. It omits the user's
 * name, because non-administrators can see the overview too.
 */
export function diskQuotaProblem(node: string): OverviewProblem {
  return problem("disk_full", true, {
    node,
    subject: "quota",
    cause: `A user has filled its quota of the disk, so node ${node} refuses its writes. The node's log names the user.`,
    remedy:
      "Delete large topics (`jangada topics ls --sort bytes`), lower their retention, or enlarge the disk.",
  });
}

export function* diskProblems(disks: ReadonlyMap<string, DiskUse>): Iterable<OverviewProblem> {
  for (const [node, { state, freeBytes, totalBytes }] of disks) {
    const used = 1 - freeBytes / totalBytes;
    const free = `${formatBytes(freeBytes)} of ${formatBytes(totalBytes)} free`;
    const remedy =
      "Remove other files from the disk, delete large topics (`jangada topics ls --sort bytes`) or shorten their retention, or enlarge the disk.";
    const effect =
      state === "paused"
        ? "accepts no log entries and serves no clients"
        : "refuses publishes. Unless a majority of the members has free space, delayed messages, schedules and wills wait too";
    if (state !== "ok") {
      const cause = `The disk of node ${node} is full (${free}), so the node ${effect}.`;
      yield problem("disk_full", true, { node, cause, remedy });
    } else if (used > HIGH) {
      const cause = `The disk of node ${node} is ${percent(used)} full (${free}).`;
      yield problem("disk_low", false, { node, cause, remedy });
    }
  }
}

/** A member at its limit is not full (`isFull` is false) while it has idle topics to evict. */
export function* memoryProblems(
  uses: readonly (MemoryUse & { readonly isFull?: boolean })[],
): Iterable<OverviewProblem> {
  for (const { node, usedBytes, limitBytes, advice, isFull = usedBytes >= limitBytes } of uses) {
    const use = `state and clients take ${formatBytes(usedBytes)} of ${formatBytes(limitBytes)}`;
    const relief = advice
      ? escaped(advice.charAt(0).toUpperCase() + advice.slice(1))
      : "Delete unused topics (`jangada topics delete --prefix PREFIX`) or sessions (`jangada sessions rm CLIENT-ID`)";
    const remedy = `${relief}, or restart the node with more memory (\`--max-old-space-size\` in \`NODE_OPTIONS\`, and the container's limit).`;
    if (isFull) {
      const cause = `The memory of node ${node} is full (${use}), so new topics, retained messages and persistent sessions are refused.`;
      yield problem("memory_full", true, { node, cause, remedy });
    } else if (usedBytes > HIGH * limitBytes) {
      const cause = `The memory of node ${node} is ${percent(usedBytes / limitBytes)} full (${use}).`;
      yield problem("memory_low", false, { node, cause, remedy });
    }
  }
}

/**
 * Yields a warning for each resource limit in `ceilings` that `process` has reached or nearly reached. Each
 * worker process has its own limits.
 */
export function* limitProblems(process: string, ceilings: Iterable<LimitUsage>): Iterable<OverviewProblem> {
  const node = nodeOfProcess(process);
  const own = node === process ? `Node ${node}` : `A worker of node ${node}`;
  for (const { subject, used, max, remedy, isReplicated, makesRoom } of ceilings) {
    if (max === 0 || used <= HIGH * max) continue;
    const place = isReplicated ? "The cluster" : own;
    const cause = `${place} has ${whole(used)} of at most ${whole(max)} ${subject} (${percent(used / max)}).`;
    yield problem("ceiling", used >= max && !makesRoom, {
      node: isReplicated ? null : node,
      subject,
      cause,
      remedy,
    });
  }
}

/** A user's resource usage and limits on one node. A limit of 0 means unlimited. */
export interface UserLimitUsage extends Record<Counted, number> {
  readonly user: string;
  readonly limits: Readonly<Record<Counted, number>>;
  readonly waitMs: number;
}

/**
 * Yields a warning for each user that is near its connection or subscription limit, or is being rate limited.
 * Only a few users are listed, because a fleet may have one user per device.
 */
export function* userProblems(node: string, users: Iterable<UserLimitUsage>): Iterable<OverviewProblem> {
  let named = 0;
  for (const use of users) {
    const { limits: max, waitMs } = use;
    const near = COUNTED.filter((kind) => max[kind] >= USER_LIMIT_MIN && use[kind] > HIGH * max[kind]);
    const facts = near.map((kind) => `has ${whole(use[kind])} of at most ${whole(max[kind])} ${kind}`);
    if (waitMs > 0) facts.push("is slowed to the allowed rate");
    if (facts.length === 0) continue;
    const subject = use.user || ANONYMOUS;
    yield problem(USER_LIMIT, false, {
      node,
      subject,
      cause: `User ${subject} on node ${node} ${facts.join(" and ")}.`,
      remedy: "Check the user's programs, or raise the limit with `jangada user limit`.",
    });
    named += 1;
    if (named === USERS_NAMED_MAX) return;
  }
}

export function certificateProblem(node: string, leftMs: number): OverviewProblem {
  const when = leftMs > 0 ? `expires in ${formatSpan(leftMs)}` : `expired ${formatSpan(-leftMs)} ago`;
  return problem("certificate", leftMs <= 0, {
    node,
    cause: `The TLS certificate of node ${node}, or its issuer, ${when}.`,
    remedy: "Replace the files of `--tls-cert` and `--tls-key`; the node reloads them without a restart.",
  });
}

export function proxyProblem(node: string, sign: string): OverviewProblem {
  return problem("open_behind_proxy", false, {
    node,
    cause: `Node ${node} has no users, and a proxy seems to have passed a request on to it: ${sign}. Every visitor of that proxy is an administrator.`,
    remedy:
      "Add a user (`jangada user add`), after which clients have to log in. Or remove the proxy, and stream from your app with `jangada/streams`.",
  });
}

/** How long a login service failure is still reported if later requests have succeeded. */
const RECOVERED_MS = 60_000;
/**
 * The number of consecutive login service failures that count as an outage. Fewer may be caused by a single
 * user.
 */
const OUTAGE_FAILURES = 3;
/** A login service that answers some logins counts as failing only this long after its latest failure. */
const FAILING_MS = 10_000;

/**
 * Yields a warning if the external login service has failed recently. If no request has succeeded since, the
 * warning stays for an hour, because the node contacts the service only when a client authenticates.
 *
 * It is critical after several failures in a row, or if most logins in `events`, those of the last minute,
 * failed. A service that is too slow answers some logins, while the rest are never sent to it.
 */
export function* loginServiceProblems(
  node: string,
  trouble: { readonly reason: string; readonly ageMs: number; readonly inRow: number } | null,
  events: Readonly<Record<string, number>> = {},
): Iterable<OverviewProblem> {
  if (trouble === null || trouble.ageMs >= (trouble.inRow > 0 ? HOUR_MS : RECOVERED_MS)) return;
  const { reason, ageMs, inRow } = trouble;
  const which =
    inRow > 1 ? `the last ${whole(inRow)} logins` : inRow === 1 ? "the last login" : "some logins";
  const count = (...outcomes: string[]): number =>
    outcomes.reduce((sum, outcome) => sum + (events[`login_questions ${outcome}`] ?? 0), 0);
  const failed = count("timeout", "failed", "invalid") + (events["logins_unasked overloaded"] ?? 0);
  const failsMostly =
    ageMs < FAILING_MS && failed >= OUTAGE_FAILURES && failed > count("accepted", "refused");
  yield problem("login_service", inRow >= OUTAGE_FAILURES || failsMostly, {
    node,
    cause: `The login service of node ${node} could not check ${which}, most recently ${formatSpan(ageMs)} ago: ${reason}.`,
    remedy:
      "Fix the service; its users are told to try again, and connected clients are not affected. If it is only slow, adjust `--login-timeout` and `--login-concurrency`.",
  });
}

const EDGE_NAMES = { mqtt: "MQTT client", sse: "Stream", http: "HTTP publisher" };

function nameOf({ edge, id, node }: ClientRow): string {
  return `${EDGE_NAMES[edge]} ${id} on node ${node}`;
}

export function trendOf({ lagTrend }: Lag): string {
  if (lagTrend === null || Math.abs(lagTrend) < 1) return "";
  return `, ${whole(Math.abs(lagTrend))} ${lagTrend > 0 ? "more" : "fewer"} each second`;
}

/** Quotes a name for a suggested command. A backtick is escaped, because it would end the displayed command early. */
export function shellWord(name: string): string {
  return quoted(name).replaceAll("`", () => `'${shellPrintfExpression("`")}'`);
}

/** Returns the `jangada user limit` command to suggest for a user, whose name must not be parsed as a flag. */
function limitCommand(user: string, flag: string): string {
  const name = shellWord(user);
  return `jangada user limit ${user.startsWith("-") ? `${flag} -- ${name}` : `${name} ${flag}`}`;
}

export function* floodProblems(reports: readonly NodeReport[]): Iterable<OverviewProblem> {
  const others = Math.max(1, reports.reduce((sum, { clientCount }) => sum + clientCount, 0) - 1);
  const floods = ({ rates }: ClientRow, figure: "messagesIn" | "bytesIn"): boolean => {
    const rest = reports.reduce((sum, { now }) => sum + now[figure], 0) - rates[figure];
    return rates[figure] >= Math.max(FLOOD[figure], (FLOOD.times * rest) / others);
  };
  for (const client of reports.flatMap(({ clients }) => clients)) {
    if (!floods(client, "messagesIn") && !floods(client, "bytesIn")) continue;
    const { node, id, user, address, rates } = client;
    const flag = floods(client, "messagesIn") ? "--publishes-per-second 100" : "--bytes-per-second 1MiB";
    const limit = `\`${limitCommand(user || "USER", flag)}\``;
    yield problem("flooding_client", false, {
      node,
      subject: id,
      edge: client.edge,
      cause: `${nameOf(client)} publishes ${whole(rates.messagesIn)} messages (${formatBytes(rates.bytesIn)}) a second, far more than the average client.`,
      remedy: `If that is not intended, stop the program at ${address}, or ${user ? "limit its user" : "give it a user with a limit"}: ${limit}.`,
    });
  }
}

/** Yields a warning for each client that is far behind in reading its messages. */
export function* slowProblems(clients: readonly ClientRow[]): Iterable<OverviewProblem> {
  for (const client of clients) {
    const { node, id, address, lag, lagExact, rates } = client;
    const isGrowing = (client.lagTrend ?? 0) > rates.messagesOut;
    if (lag < SLOW.messages || (lag < SLOW.seconds * rates.messagesOut && !isGrowing)) continue;
    yield problem("slow_client", false, {
      node,
      subject: id,
      edge: client.edge,
      cause: `${nameOf(client)} is ${lagExact ? "" : "about "}${whole(lag)} messages behind${trendOf(client)}.`,
      remedy: `Check the program at ${address} and its network, narrow its filters, or spread the work over a shared subscription.`,
    });
  }
}

/** Reports a node with `--additional-cluster-secret-file`, at which a replaced secret may still work. */
export function secretRotationProblem(node: string): OverviewProblem {
  return problem("secret_rotation_unfinished", false, {
    node,
    cause: `Node ${node} accepts an additional cluster secret.`,
    remedy:
      "Once every member and edge has the new secret in `--cluster-secret-file`, restart this node without `--additional-cluster-secret-file`.",
  });
}
