/** Tests presence and client status messages in the state machine, which is restarted from its records after every step. */

import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { change, grant, revoke, TOKEN, user } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import { expectSameRecords, inCurrentFormat, withGolden } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { appended, type Driver, START_MS, story } from "../state-machine/driver.ts";
import { open, publish } from "../state-machine/fleet-commands.ts";
import { holdOf, releaseOf } from "./script.ts";

const TICK: Command = { kind: "tick" };
const UP: Command = { kind: "node-up", mqtt: "" };
const ANNOUNCE: Command = { kind: "announce-clients", isOn: true };
const CLOSE = {
  kind: "close-session",
  session: 1,
  epoch: 1,
  withWill: true,
  expirySeconds: null,
  sentThrough: 0,
} as const;

const CLOSE_WITH_REASON: Command = {
  ...CLOSE,
  reason: "disconnected",
  clientReason: { reasonCode: 0x83, reasonString: "battery low" },
};
const OPEN_AFTER_CRASH = { ...open(0), isOwnerUnreachable: true } as Command;

function setUp() {
  const driver = started();
  /** Advances time, applies a node's commands, and returns the published payloads. */
  const step = (afterMs: number, node: string, ...commands: Command[]) => {
    driver.timeMs += afterMs;
    const messages = appended(driver.applyFrom(node, ...commands));
    const hash = driver.machine.stateHash();
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.stateHash()).toBe(hash);
    return messages.map(({ payload }) =>
      payload.length === 0 ? "" : JSON.parse(Buffer.from(payload).toString()),
    );
  };
  return { driver, step };
}

describe("a user's online presence", () => {
  it("starts with the first connection, and ends a grace period after the last connection closes", () => {
    const { driver, step } = setUp();
    expect(step(0, "1", holdOf("p", 1, 10_000, "first"))).toEqual([
      { user: "", since: START_MS, info: "first" },
    ]);
    expect(step(5, "2", holdOf("p", 1, 10_000, "second"), holdOf("p", 1, 10_000))).toEqual([]);
    expect([step(0, "1", releaseOf(1)), step(60_000, "2", releaseOf(1), releaseOf(1))]).toEqual([[], []]);
    expect(driver.machine.nextDueMs()).toBe(driver.timeMs + 10_000);
    expect([step(9_999, "1", TICK), step(1, "1", TICK), step(60_000, "1", TICK)]).toEqual([[], [""], []]);
    expect([driver.machine.retained.count, driver.machine.presences.size]).toEqual([0, 0]);
  });

  it("publishes no change if a connection returns within the grace period", () => {
    const { step } = setUp();
    step(0, "1", holdOf("p", 1, 10_000), releaseOf(1));
    expect([step(9_999, "2", holdOf("p", 1)), step(60_000, "1", TICK)]).toEqual([[], []]);
  });

  it("uses the longest grace period among the connections that have closed", () => {
    const { step } = setUp();
    step(0, "1", holdOf("p", 1, 10_000), holdOf("p", 2, 0), releaseOf(1), releaseOf(2));
    expect([step(9_999, "1", TICK), step(1, "1", TICK)]).toEqual([[], [""]]);
  });

  it.each<[string, (driver: Driver) => unknown]>([
    ["is declared down", (driver) => driver.apply({ kind: "node-down", node: "2", incarnation: 1 })],
    ["restarts", (driver) => [driver.startAgain("2"), driver.applyFrom("2", UP)]],
    [
      "is left behind by a restore",
      (driver) => {
        driver.machine.leaveCluster();
        driver.timeMs += 60_000;
        driver.applyFrom("new", { kind: "genesis", streamTag: "next" });
      },
    ],
  ])("ends a grace period after its connection's node %s", (_, end) => {
    const { driver, step } = setUp();
    step(0, "2", holdOf("p", 1, 10_000));
    end(driver);
    expect([step(9_999, "new", TICK), step(1, "new", TICK)]).toEqual([[], [""]]);
  });

  it("continues if a node that was declared down registers its connection again within the grace period", () => {
    const { driver, step } = setUp();
    step(0, "2", UP, holdOf("p", 1, 10_000), UP);
    expect(story(driver.apply({ kind: "node-down", node: "2", incarnation: 1 }))).toBe("holds-released 2");
    expect([step(5_000, "2", holdOf("p", 1, 10_000)), step(60_000, "1", TICK)]).toEqual([[], []]);
  });

  it("is published again when another connection opens after its retained message was deleted", () => {
    const { driver, step } = setUp();
    step(0, "1", holdOf("p", 1), publish("p", { retain: true, payload: new Uint8Array(0) }));
    expect(step(0, "1", holdOf("p", 2))).toHaveLength(1);
    step(0, "1", { kind: "delete-topic", topic: "p" }, releaseOf(1), releaseOf(2));
    expect([step(0, "1", TICK), driver.machine.topics.size, driver.machine.presences.size]).toEqual([
      [],
      0,
      0,
    ]);
  });

  it("needs write permission to start, but not to end", () => {
    const { driver, step } = setUp();
    step(0, "1", change(user("root", "@admins"), user("ann"), grant("ann", "write", "p/%u")));
    const { revision } = driver.machine.access;
    const login = { by: "password", user: "ann", groups: [], issuer: "", revision, expiresAtMs: 0 } as const;
    const byAnn = (hold: number): Command => ({
      ...holdOf("p/ann", hold),
      actor: { revision, identity: login },
    });
    expect(step(0, "1", byAnn(1))).toMatchObject([{ user: "ann", info: null }]);
    step(0, "1", change(revoke("ann", "write", "p/%u")), releaseOf(1));
    expect(step(0, "1", byAnn(2))).toEqual([""]);
    expect(driver.machine.presences.holders).toBe(0);
  });

  describe("with a token that is revoked", () => {
    const DAY_MS = 24 * 3_600_000;
    const REVOKE: Command = {
      kind: "revoke-tokens",
      revocation: { issuer: "i", by: "id", key: "old", name: "old", revokedAtMs: START_MS, untilMs: 0 },
    };

    function withIssuer() {
      const { driver, step } = setUp();
      const issuer = { op: "set-issuer", name: "i", settings: "{}" } as const;
      step(0, "1", change(user("root", "@admins"), issuer, grant("t", "write", "p")));
      const { revision } = driver.machine.access;
      const holdBy = (jti: string, hold: number, graceMs: number): Command => ({
        ...holdOf("p", hold, graceMs),
        actor: { revision, identity: { ...TOKEN, revision, token: { jti, iat: 1 } } },
      });
      return { driver, step, holdBy };
    }

    it.each([
      ["is open", []],
      ["has closed", [releaseOf(1)]],
    ])("ends without a grace period if the connection %s", (_, releases) => {
      const { driver, step, holdBy } = withIssuer();
      expect(step(0, "1", holdBy("old", 1, DAY_MS), ...releases)).toHaveLength(1);
      expect([...step(5, "1", REVOKE), ...step(0, "1", TICK)]).toEqual([""]);
      expect(driver.machine.presences).toMatchObject({ size: 0, holders: 0, memoryBytes: 0 });
    });

    it("lasts as long as the user's other token keeps it", () => {
      const { step, holdBy } = withIssuer();
      step(
        0,
        "1",
        holdBy("old", 1, DAY_MS),
        holdBy("old", 2, DAY_MS),
        holdBy("new", 3, 10_000),
        releaseOf(1),
      );
      expect([step(0, "1", REVOKE), step(60_000, "1", releaseOf(2), releaseOf(3))]).toEqual([[], []]);
      expect([step(9_999, "1", TICK), step(1, "1", TICK)]).toEqual([[], [""]]);
    });
  });
});

describe("a client's status message under $clients", () => {
  it.each<[string, Command]>([
    ["keep_alive_timeout", { ...CLOSE, reason: "keep_alive_timeout" }],
    ["connection_lost", CLOSE],
    ["node_down", { kind: "node-down", node: "2", incarnation: 1 }],
    ["kicked", { kind: "displace-session", clientId: "device-0", forget: true }],
    ["not_authorized", change(user("root"))],
  ])("reports a disconnect once, with the reason %s", (reason, command) => {
    const { step } = setUp();
    const client = { clientId: "device-0", user: "", node: "2" };
    expect(step(0, "2", ANNOUNCE, open(0))).toEqual([
      { ...client, connected: true, time: START_MS, reason: null },
    ]);
    expect(step(7, "1", command, CLOSE)).toEqual([
      { ...client, connected: false, time: START_MS + 7, reason },
    ]);
  });

  it("reports the disconnect before the connect when the client moves or its node restarts", () => {
    const { driver, step } = setUp();
    step(0, "2", ANNOUNCE, open(0));
    const brief = ({ node, reason }: { node: string; reason: string }) => `${node} ${reason}`;
    expect(step(0, "3", open(0)).map(brief)).toEqual(["2 taken_over", "3 null"]);
    driver.startAgain("3");
    expect(step(0, "3", open(0)).map(brief)).toEqual(["3 node_down", "3 null"]);
  });

  it("adds the reason code and reason string of the client's DISCONNECT", () => {
    const { step } = setUp();
    step(0, "2", ANNOUNCE, open(0));
    expect(step(0, "2", CLOSE_WITH_REASON)).toMatchObject([
      { connected: false, reason: "disconnected", reasonCode: 0x83, reasonString: "battery low" },
    ]);
  });

  it("reports node_down, not a takeover, if the new node cannot reach the old one", () => {
    const { step } = setUp();
    step(0, "2", ANNOUNCE, open(0));
    expect(step(0, "3", OPEN_AFTER_CRASH)).toMatchObject([
      { node: "2", reason: "node_down" },
      { node: "3", reason: null },
    ]);
  });

  it("stays for a persistent session, and expires for one that has ended", () => {
    const { driver, step } = setUp();
    step(0, "1", ANNOUNCE, open(0), { ...open(1), expirySeconds: 0 } as Command, CLOSE, {
      ...CLOSE,
      session: 2,
    });
    const left = driver.machine.retained.matching(["$clients/#"], START_MS + limits.goneClientMs);
    expect(left.map(({ topic }) => topic.name)).toEqual(["$clients/device-0"]);
  });
});

describe("the stored formats of presence", () => {
  const golden = readGolden("presence-v6.txt");
  const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");

  it.each([
    holdOf("p", 300, 10_000, "é"),
    releaseOf(300),
    ANNOUNCE,
    { ...CLOSE, reason: "kicked" },
    { ...open(0), withoutTopic: true } as Command,
  ])("match the golden bytes for the $kind command", (command) => {
    const bytes = golden.get(command.kind)!;
    expect(hex(encodeEnvelope(envelopeOf(command)))).toBe(hex(inCurrentFormat(bytes)));
    expect([bytes[0], decodeEnvelope(bytes).commands]).toEqual([6, [command]]);
  });

  it.each([CLOSE_WITH_REASON, OPEN_AFTER_CRASH])(
    "match the golden bytes for the $kind command of cluster version 10",
    (command) => {
      const bytes = readGolden("presence-v10.txt").get(command.kind)!;
      expect(hex(encodeEnvelope(envelopeOf(command)))).toBe(hex(inCurrentFormat(bytes)));
      expect([bytes[0], decodeEnvelope(bytes).commands]).toEqual([10, [command]]);
    },
  );

  it("match the golden bytes for the records", () => {
    const { driver, step } = setUp();
    step(0, "2", ANNOUNCE, holdOf("p", 1, 500), holdOf("p", 2, 10_000), releaseOf(1));
    const records = driver.records().filter(({ key }) => key.startsWith("v/"));
    expect(records).toHaveLength(2);
    expect(records.filter(({ key }) => golden.has(key))).toEqual(records);
    expectSameRecords(driver.records(), withGolden(driver.records(), golden));
  });
});
