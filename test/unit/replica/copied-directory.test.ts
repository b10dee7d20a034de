import { expect, test } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.js";
import { awaitedByCopy, handleCopiedDirectory } from "../../../src/replica/copied-directory.js";
import type { Machine } from "../../../src/state-machine/machine.js";

/** Runs handleCopiedDirectory. The first `failures` attempts to renew the event id tag fail, as on a full disk. */
async function start({ isCopy = true, isOnlyVoter = true, failures = 0 }) {
  const saved: boolean[] = [];
  const renewed: string[] = [];
  const machine = { streamTag: "old1" };
  await handleCopiedDirectory({
    directory: { isCopy, keepIsCopy: async (value) => void saved.push(value) },
    isOnlyVoter,
    replica: { machine: machine as Machine },
    logger: silentLogger,
    renew: async (tag) => {
      renewed.push(tag);
      if (renewed.length > failures) machine.streamTag = "new1";
    },
    isStarting: () => true,
  });
  return { saved, renewed };
}

test("a node on its original directory changes nothing", async () => {
  expect(await start({ isCopy: false })).toEqual({ saved: [], renewed: [] });
});

test("a sole voter on a copy renews the tag of its event ids, and retries until that succeeds", async () => {
  expect(await start({})).toEqual({ saved: [false], renewed: ["old1"] });
  expect(await start({ failures: 2 })).toEqual({ saved: [false], renewed: ["old1", "old1", "old1"] });
});

test("a member on a copy that is not the sole voter keeps its event id tag and the copy flag", async () => {
  expect(await start({ isOnlyVoter: false })).toEqual({ saved: [], renewed: [] });
});

test("the status of a waiting member on a copy names the missing voters, the reason and the remedy", () => {
  const peers = [{ id: "1", addresses: ["a:7001"], isAlive: false }];
  expect(awaitedByCopy(["1", "4"], peers)).toMatch(
    /^node 1 at a:7001, node 4: .* is a copy.*jangada recover/,
  );
  expect(awaitedByCopy(null, peers)).toMatch(/^a leader to bring .* is a copy.*jangada recover/);
});
