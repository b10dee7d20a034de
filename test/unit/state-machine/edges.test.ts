/** Tests edges in the replicated state: a member admits them, and they are removed when they are declared down. */
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver, story } from "./driver.ts";
import { open, willOf } from "./session-script.ts";

const EDGE = "edge-a";
const admit = (name = EDGE): Command => ({ kind: "admit-edge", name });
const down = (incarnation: number): Command => ({ kind: "node-down", node: EDGE, incarnation });
const incarnationOf = ({ machine }: Driver, name = EDGE): number => machine.origins.lastOf(name).incarnation;
const edgeKeys = (driver: Driver): string[] =>
  driver.records().flatMap(({ key }) => (key.includes(EDGE) ? [key] : []));

/** Applies a batch of commands from an edge. The caller passes the incarnation, because the driver does not track an edge's. */
function fromEdge(driver: Driver, incarnation: number, sequence: number, ...commands: Command[]): Applied {
  return driver.applyEnvelope({ origin: EDGE, incarnation, sequence, timeMs: driver.timeMs, commands });
}

function withEdge(): { driver: Driver; incarnation: number } {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 6 }, admit());
  return { driver, incarnation: incarnationOf(driver) };
}

describe("admitting an edge", () => {
  it("lists it as up, without an MQTT address", () => {
    const { driver, incarnation } = withEdge();
    expect(incarnation).toBeGreaterThan(0);
    expect(driver.machine.nodes.up()).toEqual([{ node: EDGE, incarnation, mqtt: "", sessions: 0 }]);
  });

  it("changes nothing the second time, also after a restart", () => {
    const { driver, incarnation } = withEdge();
    fromEdge(driver, incarnation, 1, open("a"));
    driver.checkpoint();
    driver.restart();
    expect(driver.apply(admit())).toMatchObject({ results: [{ kind: "done" }], effects: [] });
    expect(driver.machine.origins.lastOf(EDGE)).toEqual({ incarnation, sequence: 1 });
    expect(driver.machine.sessions.byClientId("a")?.owner).toEqual({ node: EDGE, incarnation });
  });

  it("also works for a worker process, which gets its own incarnation", () => {
    const { driver, incarnation } = withEdge();
    driver.apply(admit("worker-1-2-abc"));
    expect(incarnationOf(driver, "worker-1-2-abc")).toBeGreaterThan(incarnation);
  });

  it.each(["", "2", "edge-", "edge-a/b", `edge-${"a".repeat(101)}`])("is refused for the name %j", (name) => {
    const driver = new Driver();
    expect(driver.result(admit(name))).toMatchObject({ kind: "failed", code: "invalid_request" });
    expect(driver.machine.nodes.up()).toEqual([]);
  });

  it("is required before any of its batches is applied", () => {
    const driver = new Driver();
    expect(fromEdge(driver, 1, 1, publishOf("t", "x")).outcome).toBe("duplicate");
    expect(driver.machine.head).toBe(0);
  });
});

describe("an edge that is declared down", () => {
  it("loses its connections, whose wills are published once, and leaves no record", () => {
    const { driver, incarnation } = withEdge();
    fromEdge(driver, incarnation, 1, open("a", { will: willOf("gone") }));
    driver.checkpoint();
    expect(edgeKeys(driver)).toHaveLength(2);
    expect(story(driver.apply(down(incarnation)))).toBe("session-displaced 1 +gone [gone@1]");
    expect(story(driver.apply(down(incarnation)))).toBe("");
    driver.checkpoint();
    expect(edgeKeys(driver)).toEqual([]);
    expect(driver.machine.nodes.up()).toEqual([]);
    expect(driver.machine.sessions.byClientId("a")).toMatchObject({ owner: null });
  });

  it("has its delayed batches ignored, even after it is admitted again", () => {
    const { driver, incarnation } = withEdge();
    fromEdge(driver, incarnation, 1, publishOf("t", "x"));
    driver.apply(down(incarnation));
    const late = (): string[] =>
      [1, 2].map((sequence) => fromEdge(driver, incarnation, sequence, publishOf("t", "x")).outcome);
    expect(late()).toEqual(["duplicate", "duplicate"]);
    driver.apply(admit());
    expect(late()).toEqual(["duplicate", "duplicate"]);
    expect(driver.machine.head).toBe(1);
  });

  it("gets a higher incarnation when it is admitted again, so a late node-down command for the old one is ignored", () => {
    const { driver, incarnation } = withEdge();
    driver.apply(down(incarnation));
    driver.checkpoint();
    driver.restart();
    driver.apply(admit(), down(incarnation));
    expect(incarnationOf(driver)).toBeGreaterThan(incarnation);
    expect(fromEdge(driver, incarnationOf(driver), 1, publishOf("t", "x")).outcome).toBe("applied");
  });
});
