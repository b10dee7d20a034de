/** Tests docker/alerts.yml with `promtool test rules`. Each alert must fire for its own cause only, in each common scrape setup. */
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { emptyFolder } from "../../integration/cli/pseudo-terminal.ts";
import { startTestNode } from "../../support/test-node.ts";
import { stringify } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";

type Labels = Readonly<Record<string, string>>;
/** A node's metrics by series name. A string gives per-minute values in promtool's notation, and a number is a constant. */
type Series = Readonly<Record<string, number | string>>;

const MINUTES = 20;
const MINUTES_MAX = 150;

const ofConsumer = (figures: Series): Series =>
  Object.fromEntries(
    Object.entries(figures).map(([name, values]) => [`jangada_consumer_${name}{consumer="jobs"}`, values]),
  );
const NODE: Series = {
  up: 1,
  ...ofConsumer({ lag_messages: 5, dead_messages: 0, down: 0, paused: 0, unauthorized: 0, stalled: 0 }),
  jangada_raft_has_leader: 1,
  process_start_time_seconds: -3_600,
  jangada_disk_paused: 0,
  jangada_backup_last_success_timestamp_seconds: 1,
};
const HEALTHY = [NODE, NODE, NODE];

/** Returns the metrics of a node that disappears from Prometheus in the third minute. */
const gone = (node: Series): Series =>
  Object.fromEntries(
    Object.entries(node).map(([name, value]) => [name, `${typeof value === "number" ? value : 0}x1 stale`]),
  );
const down = (node: Series): Series => ({ ...gone(node), up: `1 1 0x${MINUTES_MAX}` });
const withFirst = (changes: Series): Series[] => [{ ...NODE, ...changes }, NODE, NODE];
const withAll = (changes: Series): Series[] => HEALTHY.map((node) => ({ ...node, ...changes }));
/** Builds the Prometheus series with which the metric `gauge` reports a problem, given as severity and kind: "critical disk_full". */
function counted(gauge: string, problem: string, values: Series[string] = 1): Series {
  const [severity, kind] = problem.split(" ");
  return { [`jangada_${gauge}{kind="${kind}",severity="${severity}"}`]: values };
}
const withClusterProblem = (problem: string, values?: string): Series[] =>
  withAll(counted("problems", problem, values));
/** Returns the members' metrics when the first member has a problem, which all members report. */
const withNodeProblem = (problem: string): Series[] =>
  withClusterProblem(problem).map((node, at) => ({
    ...node,
    ...(at === 0 && counted("node_problems", problem)),
  }));
const LEADERLESS = { jangada_raft_has_leader: 0, ...counted("problems", "critical no_leader") };
/** The values during a rolling restart: each of three members misses one scrape, with a healthy scrape in between. */
const RESTARTS = "_x14 1 stale 1 stale 1 stale";
/** Metrics of a rolling restart: one member is down in each of minutes 14, 15 and 16, and the quorum is at risk from minute 14. */
const SLOW_RESTARTS = withClusterProblem("critical quorum_at_risk", "_x14 1x9").map((node, at) => ({
  ...node,
  up: `1x${13 + at} 0 1x9`,
  jangada_raft_has_leader: `1x${13 + at} stale 1x9`,
  process_start_time_seconds: `-3600x${13 + at} stale ${60 * (14 + at)}x9`,
}));
/** Returns the metrics of a node that misses every second scrape. */
const flaky = (node: Series): Series =>
  Object.fromEntries(
    Object.entries(node).map(([name, value]) => [
      name,
      `${value} ${name === "up" ? 0 : "stale"} `.repeat(MINUTES).trim(),
    ]),
  );

/** The alerts that concern a single node, each with the problem that raises it. */
const OF_A_NODE = {
  DiskHung: "critical disk_hung",
  DiskLow: "warning disk_low",
  DiskFull: "critical disk_full",
  FilesDamaged: "critical damaged",
  FilesRepaired: "warning repaired",
  MemoryLow: "warning memory_low",
  MemoryFull: "critical memory_full",
  MessagesLost: "critical messages_lost",
  RemovalPostponed: "critical removal_postponed",
  RetentionCutShort: "critical removed_early",
  SessionsHoldDisk: "warning backlogs_hold_disk",
  LoginServiceFailing: "critical login_service",
  Overloaded: "warning overloaded",
  SlowDisk: "warning disk_slow",
  FallingBehind: "warning falling_behind",
  Busy: "warning busy",
  FewDescriptors: "warning descriptors_low",
  Clock: "warning clock_offset",
  LogUnread: "warning log_unread",
  CertificateExpiry: "warning certificate",
};

/** A test case: the expected alerts, their cause, the metrics of the three nodes, and the minute of the check. */
type Case = readonly [alerts: string, cause: string, nodes: readonly Series[], minute?: number];

const CASES: readonly Case[] = [
  ["", "all is well", HEALTHY, MINUTES_MAX],
  ["NoLeader", "no node knows one", withAll(LEADERLESS)],
  ["NoLeader NodeDown", "no node responds", HEALTHY.map(down)],
  ["NoLeader", "all pods are gone", HEALTHY.map(gone)],
  ["NodeDown", "down for hours", [NODE, NODE, down(NODE)], MINUTES_MAX],
  [
    "QuorumAtRisk",
    "one of three members is down",
    withAll({
      ...counted("problems", "critical quorum_at_risk"),
      ...counted("problems", "critical member_down"),
    }),
  ],
  ...["quorum_at_risk", "member_down", "no_leader", "cut_off", "link_broken", "member_starting"].map(
    (kind): Case => [
      "",
      `${kind} during a rolling restart`,
      withClusterProblem(`critical ${kind}`, RESTARTS),
      19,
    ],
  ),
  [
    "QuorumAtRisk NodeDown",
    "one member is dead, and another misses scrapes",
    withClusterProblem("critical quorum_at_risk").map((node, at) => [flaky, down, () => node][at]!(node)),
  ],
  [
    "SlowDisk",
    "its node misses scrapes",
    withNodeProblem("warning disk_slow").map((node, at) => (at === 0 ? flaky(node) : node)),
  ],
  ["EndpointDown", "the only node misses scrapes", [flaky({ ...NODE, ...ofConsumer({ down: 1 }) })]],
  ["", "healthy nodes miss scrapes", HEALTHY.map(flaky)],
  ["", "each member takes a minute to restart, without a pause in between", SLOW_RESTARTS, 16],
  ["QuorumAtRisk", "the quorum stays at risk after a rolling restart", SLOW_RESTARTS],
  ...Object.entries(OF_A_NODE).map(([alert, problem]): Case => [alert, problem, withNodeProblem(problem)]),
  ["DiskHung", "only the other members report it", withClusterProblem("critical disk_hung")],
  ["CannotCommit", "the members report it", withClusterProblem("critical cannot_commit")],
  ["CannotCommit", "only an edge reports it", withFirst(counted("node_problems", "critical cannot_commit"))],
  ["LinkBroken", "as a warning", withNodeProblem("warning link_broken")],
  ["LinkBroken", "as a critical problem", withNodeProblem("critical link_broken")],
  ["LinkUnstable", "the problem is listed", withNodeProblem("warning link_unstable")],
  ["MemberStarting", "the others report it", withClusterProblem("warning member_starting")],
  ["MemberPaused", "the gauge says so", withFirst({ jangada_disk_paused: 1 })],
  ["SharedClientId", "the problem is listed", withClusterProblem("warning shared_client_id")],
  ["LeaderChanges", "the problem is listed", withClusterProblem("warning leader_changes")],
  ["BackupOverdue", "the last one failed", withClusterProblem("warning backup_failed"), MINUTES_MAX],
  ["BackupOverdue", "the problem is listed", withClusterProblem("warning backup_overdue"), MINUTES_MAX],
  [
    "BackupOverdue",
    "there never was one",
    withAll({ jangada_backup_last_success_timestamp_seconds: 0 }),
    MINUTES_MAX,
  ],
  [
    "",
    "one member knows of no backup",
    withFirst({ jangada_backup_last_success_timestamp_seconds: 0 }),
    MINUTES_MAX,
  ],
  ["RetentionCutShort", "a rule's budget is full", withClusterProblem("critical rule_cut_short")],
  ["", "messages are removed within the node's default retention", withNodeProblem("warning removed_early")],
  ["BudgetFilling", "a rule says so", withFirst({ 'jangada_retention_rule_filling{filter="a"}': 1 })],
  ["BudgetRefusing", "a rule says so", withFirst({ 'jangada_retention_rule_refusing{filter="a"}': 1 })],
  ["", "a paused consumer has no backlog", withAll(ofConsumer({ lag_messages: 0, paused: 1 }))],
  ["", "an endpoint was down for minutes", withAll(ofConsumer({ down: "0x14 1x9" }))],
  ["EndpointDown", "the gauge says so", withAll(ofConsumer({ down: 1 }))],
  ["ConsumerPaused", "messages wait", withAll(ofConsumer({ paused: 1 }))],
  ["ConsumerUnauthorized", "the gauge says so", withAll(ofConsumer({ unauthorized: 1 }))],
  ["ConsumerStalled", "the gauge says so", withAll(ofConsumer({ stalled: 1 }))],
  ["DeadLetters", "there is one", withAll(ofConsumer({ dead_messages: 1 }))],
  ["RefusedPublishes", "a publish is a dead letter", withClusterProblem("warning refused_publishes")],
  ["InvalidPayloads", "a schema has refused a message", withClusterProblem("warning invalid_payloads")],
  ["ShareDeadLetters", "there is one", withAll({ jangada_shared_dead_messages: 1 })],
  [
    "ShareWorkerStalled",
    "a worker hangs",
    withAll({ 'jangada_shared_worker_stalled_seconds{client="w"}': 90 }),
  ],
  ["ShareNotDelivering", "its workers keep crashing", withClusterProblem("warning share_failing")],
  ["", "a login service fails for one user", withNodeProblem("warning login_service")],
  ["", "a warning has no rule", withNodeProblem("warning flooding_client")],
  ["CriticalProblem", "a critical problem has no rule", withNodeProblem("critical ceiling")],
  ["CriticalProblem", "only one node knows no leader", withFirst(LEADERLESS)],
  ["CriticalProblem", "an edge is cut off", withFirst(counted("node_problems", "critical cut_off"))],
  ["CriticalProblem CertificateExpiry", "a certificate has expired", withNodeProblem("critical certificate")],
];

interface Job {
  readonly labels: Labels;
  /** Other programs that the same Prometheus job scrapes. They must neither raise an alert nor hide one. */
  readonly others: readonly (readonly [Labels, Series])[];
}

const OTHER_PROGRAMS = [{ up: 0 }, { up: 1 }];
const PODS = { job: "kubernetes-pods", namespace: "iot" };

const JOBS: Readonly<Record<string, Job>> = {
  "docker/prometheus.yml": { labels: { job: "jangada" }, others: [] },
  "a static job of another name": {
    labels: { job: "mqtt" },
    others: OTHER_PROGRAMS.map((series) => [{ job: "mqtt" }, series]),
  },
  "the job for annotated pods": {
    labels: { ...PODS, app: "jangada" },
    others: [
      ...OTHER_PROGRAMS.map((series) => [{ ...PODS, app: "shop" }, series] as const),
      ...HEALTHY.map((node) => [{ ...PODS, namespace: "staging", app: "jangada" }, node] as const),
    ],
  },
};

const labelText = (labels: Labels): string =>
  Object.entries(labels)
    .map(([name, value]) => `${name}="${value}"`)
    .join(",");

function inputOf(labels: Labels, series: Series, minutes: number): object[] {
  const target = labelText(labels);
  return Object.entries(series).map(([name, values]) => ({
    series: name.includes("{") ? name.replace("{", `{${target},`) : `${name}{${target}}`,
    values: typeof values === "number" ? `${values}x${minutes}` : values,
  }));
}

/** Runs promtool, which compares all alerts that fire with those of the case. */
function expectAlerts(
  { labels, others }: Job,
  [alerts, , nodes, minute = MINUTES]: Case,
  expectedLabels: Labels = {},
): void {
  const targets = [...nodes.map((node) => [labels, node] as const), ...others];
  const firing = {
    expr: `group by (${["alertname", ...Object.keys(expectedLabels)]}) (ALERTS{alertstate="firing"})`,
    eval_time: `${minute}m`,
    exp_samples: (alerts.match(/\w+/g) ?? []).map((name) => ({
      labels: `{${labelText({ alertname: `Jangada${name}`, ...expectedLabels })}}`,
      value: 1,
    })),
  };
  const input = targets.flatMap(([own, series], at) =>
    inputOf({ ...own, instance: `target-${at}` }, series, minute),
  );
  const file = join(emptyFolder(), "test.yml");
  const tests = [{ interval: "1m", input_series: input, promql_expr_test: [firing] }];
  writeFileSync(file, stringify({ rule_files: [join(repositoryRoot(), "docker/alerts.yml")], tests }));
  const { error, status, stdout, stderr } = spawnSync("promtool", ["test", "rules", file], {
    encoding: "utf8",
  });
  if (error !== undefined)
    throw new Error(`promtool cannot be run (apt-get install prometheus): ${error.message}`);
  expect(status, stdout + stderr).toBe(0);
}

describe.each(Object.entries(JOBS))("with nodes that Prometheus scrapes as %s", (_name, job) => {
  it.for(CASES)("exactly the alerts [%s] fire when: %s", (one) => expectAlerts(job, one));
});

it.for(Object.entries(OF_A_NODE))(
  "the alert %s names the affected node in its instance label",
  ([alert, problem]) => {
    const labels = { job: "jangada" };
    const severity = problem.startsWith("critical") ? "page" : "ticket";
    const expected = { ...labels, instance: "target-0", severity };
    expectAlerts({ labels, others: [] }, [alert, "", withNodeProblem(problem)], expected);
  },
);

it.each([{ job: "jangada" }, { ...PODS, app: "jangada" }])(
  "alerts fire for a cluster that never responded, if its targets have the labels %j",
  (labels) => {
    expectAlerts({ labels, others: [] }, ["NoLeader NodeDown", "", HEALTHY.map(() => ({ up: 0 }))]);
  },
);

it.each(["1x30", "0 0 1x30", "1 1 0x30"])(
  "another program's job with jangada in its name raises nothing (up: %s)",
  (up) => {
    expectAlerts({ labels: { job: "jangada-postgres-exporter" }, others: [] }, ["", "", [{ up }]]);
  },
);

it("promtool finds no fault in a node's metrics", async ({ onTestFinished }) => {
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const input = await (await fetch(`${node.url}/metrics`)).text();
  expect(input).toMatch(/^nodejs_active_handles_total \d+$/m);
  const { status, stderr } = spawnSync("promtool", ["check", "metrics"], { input, encoding: "utf8" });
  expect(status, stderr).toBe(0);
});

it("every alert in docker/alerts.yml has a test case", () => {
  const names = [...readText("docker/alerts.yml").matchAll(/alert: Jangada(\w+)/g)].map(([, name]) => name);
  expect(new Set(CASES.flatMap(([alerts]) => alerts.match(/\w+/g) ?? []))).toEqual(new Set(names));
});
