/** Tests the upgrade campaign: it upgrades the last release to this build, and its checkers must find planted faults. */

import { describe, expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { checkStore } from "../../../load/campaigns/harness/checker.ts";
import { Book } from "../../../load/campaigns/upgrade/book.ts";
import { Doors } from "../../../load/campaigns/upgrade/doors.ts";

const COMMAND_MS_MAX = 1_200_000;
const UPGRADED = "the cluster version is 13 after all processes are replaced";

/** Runs a variant of the campaign, and resolves with its output. Rejects after a violation. */
function upgrade(variant: string): Promise<string> {
  return run("node", ["load/campaigns/upgrade/main.ts", "--only", variant], {}, COMMAND_MS_MAX);
}

describe("the upgrade campaign", () => {
  it("upgrades the last release under load, with the leader first, the edges last and one member killed", async () => {
    const said = await upgrade("leader-first");
    expect(said.match(/(node|edge) \d killed and ready again/g)).toHaveLength(2);
    expect(said).toContain("the cluster version is 12 while an older edge is left");
    expect(said).toContain(UPGRADED);
    expect(said).toContain("all features are checked");
    expect(said.split("\n").at(-1)).toBe("violations 0");
  });

  it("rolls back under load, and then upgrades with the edge first and the leader last", async () => {
    const said = await upgrade("rollback");
    expect(said).toContain("the cluster version is 12 with --max-cluster-version");
    expect(said).toContain("all nodes ran the new build, and are back on the old one");
    expect(said).toContain(UPGRADED);
    expect(said).toContain("all features are checked");
    expect(said.split("\n").at(-1)).toBe("violations 0");
  });

  it("fails if the old build does not exist", async () => {
    const command = run(
      "node",
      ["load/campaigns/upgrade/main.ts", "--old", "no-such-build"],
      {},
      COMMAND_MS_MAX,
    );
    await expect(command).rejects.toThrow("neither a built checkout nor a commit");
  });
});

describe("the upgrade campaign's checks of refused and dropped connections", () => {
  const openDoors = (): { doors: Doors; reports: string[] } => {
    const reports: string[] = [];
    return { doors: new Doors((detail) => reports.push(detail)), reports };
  };

  it("accept a client that moves from a restarting node to another", () => {
    const { doors, reports } = openDoors();
    doors.close(1);
    doors.lost("a", 1, "ended");
    doors.knock("a", 1)("refused");
    doors.knock("a", 2)(null);
    doors.open(1);
    doors.knock("a", 1)(null);
    expect(reports).toEqual([]);
  });

  it("accept a refused connection if the attempt began while the node was still down", () => {
    const { doors, reports } = openDoors();
    doors.close(1);
    const answer = doors.knock("a", 1);
    doors.open(1);
    answer("refused");
    expect(reports).toEqual([]);
  });

  it("report a second refusal in a row", () => {
    const { doors, reports } = openDoors();
    doors.close(1);
    doors.knock("a", 1)("not now");
    doors.knock("a", 1)("not yet");
    expect(reports).toEqual(["a was turned away: node 1: not now; then node 1: not yet"]);
  });

  it("report a refusal and a disconnection at a running node", () => {
    const { doors, reports } = openDoors();
    doors.close(1);
    doors.knock("a", 2)("busy");
    doors.lost("b", 2, "ended");
    expect(reports).toEqual([
      "a was turned away by a node that runs: node 2: busy",
      "b was disconnected by node 2, which runs: ended",
    ]);
  });
});

describe("the upgrade campaign's record of publishes", () => {
  /** Returns the store check's verdict on one acknowledged message that was stored twice. */
  const storedTwice = (book: Book): ReturnType<typeof checkStore> => {
    const records = [0, 1].map((offset) => ({ id: `id-${offset}`, offset, key: "p:0" }));
    return checkStore(book, new Map([["t", book.tellApart(records)]]));
  };

  it("accepts a duplicate of a message that its client resent at QoS 1", () => {
    const book = new Book();
    const attempt = book.invoke("p", 0, "t", { qos: 1 });
    book.sentAgain(attempt);
    expect(book.unanswered).toEqual(["p:0"]);
    book.ok(attempt);
    expect(book.unanswered).toEqual([]);
    expect(storedTwice(book)).toEqual([]);
  });

  it("reports any other duplicate", () => {
    const book = new Book();
    book.ok(book.invoke("p", 0, "t", { qos: 2 }));
    expect(storedTwice(book).map(({ kind }) => kind)).toEqual(["doubled"]);
  });

  it("returns the last acknowledged message of a topic", () => {
    const book = new Book();
    expect(book.lastOf("t")).toBe(-1);
    for (const sequence of [0, 1]) book.ok(book.invoke("p", sequence, "t", { qos: 2 }));
    book.invoke("p", 2, "t", { qos: 2 });
    expect(book.lastOf("t")).toBe(1);
  });
});
