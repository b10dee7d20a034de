/** Tests which empty topics the leader may remove while a member does not respond. */
import { expect, it } from "vitest";
import {
  createEmptyTopicsCheck,
  type EmptyTopicsOptions,
} from "../../../src/replica/maintenance/empty-topics.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";

const TOPICS_MAX = 100;

/**
 * Returns the topics that may be removed, of `names` that are all empty on the leader. Member 2 has history in the
 * topic `kept`, and member 3 is offline.
 */
async function removable(names: readonly string[]): Promise<string[]> {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  for (const name of names) driver.apply(publishOf(name, "[]"));
  const { topics } = driver.machine;
  const all = [...topics.all()];
  const call = async (node: string): Promise<object> => {
    if (node === "3") throw new Error("the member is offline");
    return { params: { isEmpty: all.map(({ name }) => name !== "kept") } };
  };
  const raft = { peers: () => [{ id: "2" }, { id: "3" }], calls: { handle: () => undefined, call } };
  const check = createEmptyTopicsCheck({
    nodeId: "1",
    raft: raft as unknown as EmptyTopicsOptions["raft"],
    machine: () => driver.machine,
    store: { stats: () => ({ messages: 0, bytes: 0, firstPosition: 0 }) },
    hasReliableCounts: () => true,
    topicsMax: TOPICS_MAX,
  });
  expect(all).toHaveLength(names.length);
  return ((await check(all)) ?? []).map(({ id }) => topics.byId(id)!.name);
}

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, nth) => `${prefix}${nth}`);

it("an offline member keeps empty topics until half of the topic limit is in use", async () => {
  expect(await removable(numbered("reply/", 49))).toEqual([]);
  expect(await removable(numbered("reply/", 50))).toHaveLength(50);
});

it("near the topic limit, a topic is still kept for a member that responds and has messages in it", async () => {
  const replies = numbered("reply/", 80);
  expect(await removable(["kept", ...replies])).toEqual(replies);
});

it("many system topics do not cost an offline member its history in ordinary topics", async () => {
  const pins = numbered("$pins/user", 80);
  expect(await removable(["sensor", ...pins])).toEqual(pins);
});
