/** Tests the fault-injection campaign for Docker Compose without containers. Its checks must find each planted fault. */

import { describe, expect, it, onTestFinished } from "vitest";
import { Clients } from "../../load/campaigns/compose/clients.ts";
import {
  atLeastOnce,
  exactlyOnceComplaints,
  longestPause,
  type Received,
  streamComplaints,
} from "../../load/campaigns/compose/verdict.ts";
import { startServer } from "../../load/lib/server.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../load/lib/support.ts";

function event(number: number, topic: string, offset: number): Received {
  return { id: `1-${number}`, topic, offset, payload: `${topic}${offset}` };
}

describe("the stream check", () => {
  it("passes when each topic's offsets are consecutive", () => {
    expect(
      streamComplaints([event(1, "a", 0), event(2, "b", 0), event(4, "a", 1), event(5, "b", 1)]),
    ).toEqual([]);
  });

  it.each([
    ["a missing event", [event(1, "a", 0), event(3, "a", 2)], "a: offset 2 where 1 is due"],
    ["a missing first event", [event(2, "a", 1)], "a: offset 1 where 0 is due"],
    ["a duplicated event", [event(1, "a", 0), event(1, "a", 0)], "a: event id 1-1 came twice"],
    ["a wrong order", [event(1, "a", 0), event(3, "a", 2), event(2, "a", 1)], "a: offset 1 where 3 is due"],
  ])("reports %s", (_, received, complaint) => {
    expect(streamComplaints(received)).toContain(complaint);
  });

  it("lists the first three faults, and counts the rest", () => {
    const complaints = streamComplaints([0, 2, 4, 6, 8, 10].map((offset) => event(offset, "a", offset)));
    expect(complaints).toHaveLength(4);
    expect(complaints.at(-1)).toBe("and 2 more");
  });
});

describe("the exactly-once check", () => {
  it.each([
    [["h0", "h1"], ["h0", "h1"], []],
    [["h0"], ["h0", "h1"], ["message 1 is missing, published was h1"]],
    [["h0", "h0"], ["h0"], ["message 1 is h0, published was none"]],
  ])(
    "with %j received and %j published, reports any missing or extra message",
    (payloads, written, complaints) => {
      expect(exactlyOnceComplaints(payloads, written)).toEqual(complaints);
    },
  );
});

describe("the at-least-once check", () => {
  it.each([
    [["m0", "m1"], ["m0", "m1"], []],
    [["m0", "m0", "m1"], ["m0", "m1"], []],
    [["m0"], ["m0", "m1"], ["m1 was acknowledged and is missing"]],
  ])("with %j received and %j published, reports only missing messages", (payloads, written, complaints) => {
    expect(atLeastOnce(payloads, written)).toEqual(complaints);
  });
});

it("the longest pause in deliveries is measured only from the injected fault onward", () => {
  expect(longestPause([100, 900, 1_000, 1_300, 1_350], 950)).toBe(300);
  expect(longestPause([100], 950)).toBe(0);
});

it("when their node is killed and restarted, the clients continue and lose no message", async () => {
  const options = {
    dataDir: temporaryDirectory("compose"),
    httpPort: await freePort(),
    mqttPort: await freePort(),
  };
  let node = await startServer(options);
  const clients = new Clients(`http://127.0.0.1:${options.httpPort}`);
  onTestFinished(async () => {
    clients.close();
    await node.child.stop("SIGKILL");
    removeDirectory(options.dataDir);
  });
  const allGoOn = (sinceMs: number): Promise<void> =>
    expect
      .poll(() => clients.progress.every(([, moments]) => moments.filter((ms) => ms > sinceMs).length > 100))
      .toBe(true);
  await clients.start(`mqtt://127.0.0.1:${options.mqttPort}`);
  await allGoOn(0);
  await node.child.stop("SIGKILL");
  node = await startServer(options);
  await allGoOn(performance.now());
  expect(Object.values(await clients.judge()).flat()).toEqual([]);
});
