/** Tests the rule by which takeovers at several processes show that devices share a client id. */
import { beforeEach, expect, it } from "vitest";
import type { NodeLinks } from "../../../src/replica/peers/node-query.ts";
import { SharedIds } from "../../../src/services/overview/clients/shared-ids.ts";
import { SHARED_ID, Takeovers } from "../../../src/services/overview/clients/takeovers.ts";

const NODES = ["1", "2", "3"];

let nowMs: number;
let takeovers: Takeovers[];
let sharedIds: SharedIds;

beforeEach(() => {
  nowMs = 1_000;
  const handlers = new Map<string, (question: unknown) => Promise<unknown>>();
  const linksOf = (node: string): NodeLinks => ({
    self: () => node,
    nodes: () => NODES,
    serve: (_name, handler) => handlers.set(node, handler),
    ask: (other, _name, question) => handlers.get(other)!(question),
  });
  takeovers = NODES.map(() => new Takeovers({ nowMs: () => nowMs }));
  sharedIds = NODES.map((node, at) => new SharedIds(linksOf(node), takeovers[at]!))[0]!;
});

interface Pattern {
  readonly count: number;
  readonly everyMs: number;
  readonly wasAlive: boolean;
  readonly hostOf?: (round: number) => string;
}

/** Records a series of takeovers, at each node in turn. */
function takeOver(id: string, { count, everyMs, wasAlive, hostOf = () => "10.0.0.1" }: Pattern): void {
  for (let round = 0; round < count; round += 1) {
    nowMs += everyMs;
    takeovers[round % NODES.length]!.add(id, hostOf(round)).wasAlive = wasAlive;
  }
}

const FIGHT: Pattern = { count: 10, everyMs: 1_000, wasAlive: true };
const subjects = async () => (await sharedIds.problems()).map(({ subject }) => subject);

it.each<[string, Pattern, boolean]>([
  ["two live devices behind one address", { count: 10, everyMs: 15_000, wasAlive: true }, true],
  [
    "two devices at two addresses that reset their connections",
    { count: 12, everyMs: 5_000, wasAlive: false, hostOf: (round) => `10.0.0.${round % 2}` },
    true,
  ],
  ["two devices that reconnect at once", { count: 1_000, everyMs: 20, wasAlive: true }, true],
  [
    "two devices at two addresses that reset and reconnect at once",
    { count: 1_000, everyMs: 20, wasAlive: false, hostOf: (round) => `10.0.0.${round % 2}` },
    true,
  ],
  [
    "a fleet with one id",
    { count: 3_000, everyMs: 5, wasAlive: true, hostOf: (round) => `10.0.0.${round % 200}` },
    true,
  ],
  ["one device that reconnects 15 times in 3 s", { count: 15, everyMs: 200, wasAlive: true }, false],
  [
    "one device that switches between two networks for 3 s",
    { count: 15, everyMs: 200, wasAlive: false, hostOf: (round) => `10.0.0.${round % 2}` },
    false,
  ],
  ["nine takeovers", { count: 9, everyMs: 1_000, wasAlive: true }, false],
  ["a device that wakes every second", { count: 200, everyMs: 1_000, wasAlive: false }, false],
  [
    "a device that wakes with a new address each time",
    { count: 200, everyMs: 1_000, wasAlive: false, hostOf: (round) => `10.0.0.${round}` },
    false,
  ],
  [
    "a device that wakes every 30 s, behind a proxy that responds",
    { count: 200, everyMs: 30_000, wasAlive: true },
    false,
  ],
])("with %s (%j), the id is reported as shared: %s", async (_title, pattern, isShared) => {
  takeOver("it", pattern);
  expect(await subjects()).toEqual(isShared ? ["it"] : []);
  expect((await sharedIds.find("it")).has("it")).toBe(isShared);
});

it("a shared id is no longer reported once its takeovers are old", async () => {
  takeOver("it", FIGHT);
  nowMs += SHARED_ID.withinMs;
  expect(await subjects()).toEqual([]);
});

it("a shared id is found among hundreds of devices that wake often", async () => {
  takeOver("it", FIGHT);
  for (let at = 0; at < 900; at += 1) takeOver(`sleeper-${at}`, { count: 30, everyMs: 1, wasAlive: false });
  expect(await subjects()).toEqual(["it"]);
});

it("with many shared ids, ten are listed and the rest are counted", async () => {
  for (let round = 0; round < FIGHT.count; round += 1)
    for (let at = 0; at < 25; at += 1) takeOver(`clone-${at}`, { ...FIGHT, count: 1, everyMs: 40 });
  const problems = await sharedIds.problems();
  expect([problems.length, problems.at(-1)?.cause]).toEqual([11, expect.stringContaining("25 client ids")]);
});
