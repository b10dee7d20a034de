/** What a node does that was started on a copy of its directory. */
import { describe, expect, it } from "vitest";
import { type Logger, silentLogger } from "../../../src/base/runtime/logger.js";
import { handleCopiedDirectory } from "../../../src/replica/copied-directory.js";
import type { Machine } from "../../../src/state-machine/machine.js";

interface Told {
  readonly settled: boolean;
  readonly renewed: readonly string[];
  readonly warned: readonly string[];
}

/** `refusals`: so often the disk has no room for the new tag. */
async function started(members: readonly string[], isCopy = true, refusals = 0): Promise<Told> {
  const told = { settled: false, renewed: [] as string[], warned: [] as string[] };
  const machine = { streamTag: "old1" };
  const logger: Logger = { ...silentLogger, warn: (_facts, text) => void told.warned.push(text) };
  await handleCopiedDirectory({
    directory: {
      isCopy,
      keepSettled: async () => {
        told.settled = true;
      },
    },
    raft: {
      status: () => ({ roster: { members: Object.fromEntries(members.map((id) => [id, {}])) } }) as never,
    },
    replica: { machine: machine as Machine },
    logger,
    renew: async (tag) => {
      told.renewed.push(tag);
      if (told.renewed.length > refusals) machine.streamTag = "new1";
    },
    isStarting: () => true,
  });
  return told;
}

describe("a node that starts", () => {
  it("on its own directory changes nothing", async () => {
    expect(await started(["1"], false)).toEqual({ settled: false, renewed: [], warned: [] });
  });

  it("alone on a copy renews the stream's tag, as soon as there is room", async () => {
    expect(await started(["1"])).toEqual({ settled: true, renewed: ["old1"], warned: [] });
    expect(await started(["1"], true, 2)).toMatchObject({ settled: true, renewed: ["old1", "old1", "old1"] });
  });

  it("as a member on a copy says what to do", async () => {
    const { settled, renewed, warned } = await started(["1", "2", "3"]);
    expect([settled, renewed]).toEqual([true, []]);
    expect(warned).toEqual([expect.stringContaining("remove it from the cluster and join again")]);
  });
});
