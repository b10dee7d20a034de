import { expect, test } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { awaitedByCopy, handleCopiedDirectory } from "../../../src/replica/directory/copied-directory.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";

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

test("a node that starts on its original data directory keeps its event id tag", async () => {
  expect(await start({ isCopy: false })).toEqual({ saved: [], renewed: [] });
});

test("a single voter that starts on a copied data directory changes its event id tag, retrying until that succeeds", async () => {
  expect(await start({})).toEqual({ saved: [false], renewed: ["old1"] });
  expect(await start({ failures: 2 })).toEqual({ saved: [false], renewed: ["old1", "old1", "old1"] });
});

test("a cluster member that starts on a copied data directory keeps its event id tag, and stays marked as a copy", async () => {
  expect(await start({ isOnlyVoter: false })).toEqual({ saved: [], renewed: [] });
});

test("while a member on a copied data directory waits for other voters, its status names them and the remedy", () => {
  const peers = [{ id: "1", addresses: ["a:7001"], isAlive: false }];
  expect(awaitedByCopy(["1", "4"], peers)).toMatch(
    /^node 1 at a:7001, node 4: .* is a copy.*jangada recover/,
  );
  expect(awaitedByCopy(null, peers)).toMatch(/^a leader to bring .* is a copy.*jangada recover/);
});
