/** Tests which edges a cluster version upgrade has to wait for. */
import { expect, it } from "vitest";
import {
  EdgeClusterVersions,
  type EdgeClusterVersionsOptions,
} from "../../../src/replica/feed/edge-cluster-versions.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const RETURN_MS = 5_000;

/** A fake cluster whose first member is the leader. */
function clusterOf(...ids: string[]) {
  const clock = new ManualClock();
  const up = new Set(ids);
  const starting = new Set<string>();
  /** Each edge's member and newest supported cluster version, by edge name. */
  const fed = new Map<string, { member: string; behaviour: number }>();
  const handlers = new Map<string, () => Promise<unknown>>();
  const [leader] = ids.map(
    (id) =>
      new EdgeClusterVersions({
        feeds: {
          clusterVersions: () =>
            [...fed].filter(([, edge]) => edge.member === id).map(([name, edge]) => [name, edge.behaviour]),
        },
        calls: {
          handle: (_method: string, handler: () => Promise<unknown>) => void handlers.set(id, handler),
          call: (peer: string) => handlers.get(peer)?.() ?? Promise.reject(new Error("no answer")),
        } as unknown as EdgeClusterVersionsOptions["calls"],
        peers: () => ids.filter((other) => other !== id),
        nodesUp: () => Array.from(up, (node) => ({ node })),
        isStarting: () => starting.has(id),
        returnMs: RETURN_MS,
        clock,
      }),
  );
  const lacking = () => leader?.lacking(7);
  const lackingLater = async () => {
    await lacking();
    clock.advance(RETURN_MS);
    return lacking();
  };
  return { up, starting, fed, handlers, lacking, lackingLater };
}

it("an edge of an older release blocks a cluster upgrade until it is declared down, even while disconnected", async () => {
  const { up, fed, lackingLater } = clusterOf("1", "2", "3");
  up.add("edge-old").add("edge-new");
  fed.set("edge-new", { member: "2", behaviour: 7 });
  for (const member of ["1", "3"]) {
    fed.set("edge-old", { member, behaviour: 6 });
    expect(await lackingLater()).toEqual(["edge-old"]);
    fed.delete("edge-old");
    expect(await lackingLater()).toEqual(["edge-old"]);
  }
  up.delete("edge-old");
  expect(await lackingLater()).toEqual([]);
});

it("the upgrade waits for edges to reconnect after their member has restarted", async () => {
  const { starting, fed, lacking, lackingLater } = clusterOf("1", "2", "3");
  starting.add("3");
  expect(await lackingLater()).toBeNull();
  starting.clear();
  expect(await lacking()).toBeNull();
  fed.set("edge-old", { member: "3", behaviour: 6 });
  expect(await lackingLater()).toEqual(["edge-old"]);
});

it("the upgrade waits for a member that does not respond, because it may have older edges", async () => {
  const { handlers, lackingLater } = clusterOf("1", "2");
  handlers.delete("2");
  expect(await lackingLater()).toBeNull();
});

it("after a restart, a single node's upgrade waits for its known edges, but not for its former worker processes", async () => {
  const { up, starting, lacking } = clusterOf("1");
  starting.add("1");
  up.add("worker-1-1-abcdef");
  expect(await lacking()).toEqual([]);
  up.add("edge-old");
  expect(await lacking()).toEqual(["edge-old"]);
});
