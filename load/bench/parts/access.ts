/** Measures the cost of access control against a node without users: permission checks, and logins. */
import { type Account, Administrator, basic, post } from "../../lib/accounts.ts";
import { askOnce, topicPath } from "../../lib/http-client.ts";
import { threadMeter } from "../../lib/machine.ts";
import { delay, inParallel, waitUntil } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { cpuMeter } from "../clients/meter.ts";
import { MEASURED_BASE } from "../clients/sequence.ts";
import { type Contestant, type Group, LOAD_CPU, type Node, SERVER_CPU } from "../contestants.ts";
import type { HttpLoadArgs, HttpLoadReport } from "../loaders/http-load.ts";
import { OLD, OURS, type Row } from "../report.ts";
import {
  contest,
  MARGIN_MS,
  type Measure,
  type Part,
  runLoader,
  type Settings,
  timing,
  withLoader,
} from "../rounds.ts";
import { fanningOut, manyPublishers } from "./mqtt.ts";

/** The warm-up is long, because the two nodes and their optimising compilers share one core. */
export const WARM_UP_SECONDS = 7;
const TOPIC = "load/shop/0";
/** Credentials for the node without users, which ignores them. */
const IGNORED: Account = { name: "shop", password: "x".repeat(32) };
/** The user gets read and write permission on each filter. The load matches only the last. */
const FILTERS = [
  ...["alarms/+/high", "billing/#", "config", "devices/%u/#", "fleet/+/+/gps", "jobs/%c"],
  ...["load/+/other", "load/eu/#", "prices", "load/%u/#"],
];

export type Entrance = Node & {
  readonly account?: Account | undefined;
  readonly accounts: readonly Account[];
};

/** Returns two nodes to compare. The first has the users that `admit` adds. The second has no users, and runs the old build if one is given. */
function closedAndOpen(
  { old }: Settings,
  admit: (administrator: Administrator) => Promise<Account[]>,
): Contestant<Entrance>[] {
  const closed = async (group: Group): Promise<Entrance> => {
    const node = await group.serve({ cpu: SERVER_CPU });
    const accounts = await admit(await Administrator.first(node.http));
    return { ...node, accounts, account: accounts[0] };
  };
  const open = async (group: Group): Promise<Entrance> => {
    const node = await group.serve({ cpu: SERVER_CPU, program: old });
    // Send this node management requests too. V8 would otherwise optimise it for a single route, which would skew the comparison.
    for (const at of FILTERS.keys()) await post(node.http, "/topics", { name: `other/${at}` });
    return { ...node, accounts: [] };
  };
  return [
    { key: "jangada", name: `${OURS}, with users`, start: closed },
    { key: "jangada", name: `${old === undefined ? OURS : OLD}, open`, start: open },
  ];
}

function posting(settings: Settings, fallback?: Account): Measure<Entrance> {
  return async ({ http, account = fallback }, group) => {
    const load = { path: `${topicPath(TOPIC)}/messages`, connections: 50, base: MEASURED_BASE, account };
    const args: HttpLoadArgs = { ...http, ...timing(settings, group), ...load };
    const used = cpuMeter(group.pids);
    const { answered, refused } = await runLoader<HttpLoadReport>("http-load", args, LOAD_CPU);
    return { cpuEach: (used() / answered) * 1e6, proof: refused === 0 ? "ok" : `${refused} REFUSED` };
  };
}

const LOADS: Record<string, (settings: Settings) => Measure<Entrance>> = {
  "MQTT QoS 1, 50 publishers": (settings) => manyPublishers(settings, "load/shop"),
  "MQTT QoS 0, deliveries to 20 subscribers": (settings) => fanningOut(settings, 20, TOPIC),
  "HTTP, 50 publishers": posting,
  "HTTP, Authorization sent to both": (settings) => posting(settings, IGNORED),
};

export const grants: Part = {
  title: "A user with ten grants",
  columns: { cpuEach: "CPU time each" },
  note: "Both nodes share one core at the same time, so that noise hits both alike. Proof: every publish is answered or delivered, and its topic exists.",
  async run(settings) {
    const contestants = closedAndOpen(settings, async (administrator) => {
      const account = await administrator.addUser("shop");
      for (const filter of FILTERS) await administrator.grant("shop", ["read", "write"], filter);
      return [account];
    });
    const rows: Row[] = [];
    for (const [work, load] of Object.entries(LOADS)) {
      const measure: Measure<Entrance> = async (node, group) => {
        const sample = await load(settings)(node, group);
        // Check that the messages were stored, because MQTT 3.1.1 also acknowledges a refused publish.
        const login = { authorization: basic(node.account ?? IGNORED) };
        const { status } = await askOnce(node.http, "GET", topicPath(TOPIC), undefined, login);
        return status === 200 ? sample : { ...sample, proof: "NOT STORED" };
      };
      const warmUp = load({ ...settings, seconds: WARM_UP_SECONDS });
      rows.push(
        ...(await contest(settings, { contestants, warmUp, works: [[work, measure]], together: true })),
      );
    }
    return rows;
  },
};

export function loggingIn(count: number): Measure<Entrance> {
  return ({ mqtt, accounts }, { pids }) =>
    withLoader("mqtt-connections", LOAD_CPU, async (loader) => {
      // Wait until the node has cleaned up the sessions of the warm-up.
      const meters = pids.map(threadMeter);
      await waitUntil(() => delay(300).then(() => meters.every((read) => read().core < 0.05)), 30_000);
      const used = cpuMeter(pids);
      const rate = await loader.ask<number>("connect", { ...mqtt, count, accounts }, MARGIN_MS);
      const cpuEach = (used() / count) * 1e6;
      await loader.ask("drop");
      return { rate, cpuEach, proof: "ok" };
    });
}

export const logins: Part = {
  title: "Devices that log in again",
  columns: { rate: "connects/s", cpuEach: "CPU time each" },
  note: "A user with a generated password for each device, clean sessions, 200 connecting at a time. Proof: every connection is accepted.",
  run(settings) {
    const count = settings.given.number("devices", 10_000);
    const contestants = closedAndOpen(settings, async (administrator) => {
      await administrator.grant("@devices", ["read", "write"], "devices/%u/#");
      const accounts: Account[] = [];
      await inParallel(count, 50, async (at) => {
        accounts.push(await administrator.addUser(`device-${at}`, ["@devices"]));
      });
      return accounts;
    });
    const measure = loggingIn(count);
    return contest(settings, {
      contestants,
      warmUp: measure,
      works: [[`${formatNumber(count)} devices`, measure]],
    });
  },
};
