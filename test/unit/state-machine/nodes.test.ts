/** Tests nodes in the replicated state: what happens to their connections when they start or are declared down. */
import { describe, expect, it } from "vitest";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver, story } from "./driver.ts";
import { open, willOf } from "./session-script.ts";

const UP = { kind: "node-up", mqtt: "here:1883" } as const;
const down = (node: string, incarnation: number) => ({ kind: "node-down", node, incarnation }) as const;
const will = { will: willOf("gone") };

/** Two nodes with clients: sessions 1 and 3 on node 2, and session 2 on node 1. */
function twoNodes(): Driver {
  const driver = new Driver();
  driver.apply(UP);
  driver.applyFrom("2", { kind: "node-up", mqtt: "" }, open("a", will));
  driver.apply(open("b", will));
  driver.applyFrom("2", open("c", { ...will, expirySeconds: 0 }));
  return driver;
}

const owners = (driver: Driver): (string | undefined)[] =>
  driver.machine.sessions.page(0, 9).map(({ owner }) => owner?.node);

describe("a node that starts", () => {
  it("is listed with its connections", () => {
    expect(twoNodes().machine.nodes.up()).toEqual([
      { node: "1", incarnation: 1, mqtt: "here:1883", sessions: 1 },
      { node: "2", incarnation: 1, mqtt: "", sessions: 2 },
    ]);
  });

  it("loses the connections from before its restart, and their wills are published", () => {
    const driver = twoNodes();
    driver.startAgain("2");
    expect(story(driver.applyFrom("2", UP))).toBe("+gone [gone@1 gone@2]");
    expect(owners(driver)).toEqual([undefined, "1"]);
    expect(driver.machine.nodes.up()[1]).toEqual({
      node: "2",
      incarnation: 2,
      mqtt: "here:1883",
      sessions: 0,
    });
  });

  it("keeps its connections if it sends node-up twice", () => {
    const driver = twoNodes();
    driver.applyFrom("2", UP);
    expect(owners(driver)).toEqual(["2", "1", "2"]);
    expect(driver.machine.nodes.up()[1]).toMatchObject({ mqtt: "here:1883", sessions: 2 });
  });

  it("may accept a client before it sends node-up", () => {
    const driver = twoNodes();
    driver.startAgain("2");
    driver.applyFrom("2", open("d"));
    expect(owners(driver)).toEqual([undefined, "1", "2"]);
    driver.applyFrom("3", open("e"));
    expect(driver.machine.nodes.up().map(({ node, sessions }) => `${node}:${sessions}`)).toEqual([
      "1:1",
      "2:1",
      "3:1",
    ]);
  });
});

describe("a node that is declared down", () => {
  it("for a second time loses the connections that it accepted in between", () => {
    const driver = twoNodes();
    driver.applyFrom("2", down("2", 1), open("d"));
    expect(owners(driver)).toEqual([undefined, "1", "2"]);
    expect(story(driver.apply(down("2", 1)))).toBe("session-displaced 4");
    expect(owners(driver)).toEqual([undefined, "1", undefined]);
  });

  it("loses its connections in session order, and each loss is reported as an effect", () => {
    const driver = twoNodes();
    const applied = driver.apply(down("2", 1));
    expect(story(applied)).toBe("session-displaced 1 session-displaced 3 +gone [gone@1 gone@2]");
    expect(applied.effects[1]).toEqual({
      kind: "session-displaced",
      session: 3,
      epoch: 1,
      clientId: "c",
      owner: { node: "2", incarnation: 1 },
      reason: "node_down",
    });
    expect(owners(driver)).toEqual([undefined, "1"]);
    expect(driver.machine.nodes.up().map(({ node }) => node)).toEqual(["1"]);
  });

  it.each([
    ["an unknown node", down("9", 1)],
    ["an earlier incarnation", down("2", 0)],
    ["a later incarnation", down("2", 2)],
  ])("is unaffected if the node-down command names %s", (_, command) => {
    const driver = twoNodes();
    expect(driver.apply(command)).toMatchObject({ results: [{ kind: "done" }], effects: [] });
    expect(owners(driver)).toEqual(["2", "1", "2"]);
  });

  it("is up again after any proposal, but without its connections", () => {
    const driver = twoNodes();
    driver.apply(down("2", 1));
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.nodes.up().map(({ node }) => node)).toEqual(["1"]);
    driver.applyFrom("2", publishOf("t", "x"));
    expect(driver.machine.nodes.up()).toContainEqual({ node: "2", incarnation: 1, mqtt: "", sessions: 0 });
    expect(owners(driver)).toEqual([undefined, "1"]);
  });

  it("has each will published once, even if it is declared down repeatedly", () => {
    const driver = twoNodes();
    driver.apply(down("2", 1));
    expect(story(driver.apply(down("2", 1)))).toBe("");
    driver.applyFrom("2", publishOf("t", "x"));
    expect(story(driver.apply(down("2", 1)))).toBe("");
    driver.startAgain("2");
    expect(story(driver.applyFrom("2", UP))).toBe("");
  });
});
