/** Tests that a node with a heap of 256 MiB survives the MQTT packets that cost it the most memory. */
import { generate } from "mqtt-packet";
import { describe, expect, it } from "vitest";
import { connectPacket, packet } from "../../../load/lib/mqtt-packets.ts";
import { sample } from "../../support/effort.ts";
import { CALLERS, converse, type Role, retain, staged, subscribe, times, unsubscribe } from "./stage.ts";

interface Case {
  readonly clients: number;
  readonly isKept?: boolean;
  readonly packets: (client: number) => readonly Buffer[];
}

const longFilters = (client: number): string[] =>
  times(4_000, (at) => `${client}/${at}/+/`.padEnd(1_000, "x"));
const repeated = (count: number, bytes: Buffer): Buffer[] => times(count, () => bytes);
/** A SUBSCRIBE whose retained messages never finish sending, because the test's clients acknowledge nothing. */
const STUCK = subscribe(["#"]);

const QUICK: Readonly<Record<string, Case>> = {
  "pairs of deep filters that differ in their last level": {
    clients: 2,
    packets: (client) => [
      subscribe(times(15_000, (at) => `${client}-${at >> 1}/+${"/".repeat(126)}${at & 1}`)),
    ],
  },
  "the same filters again and again": {
    clients: 1,
    packets: () => [STUCK, ...repeated(60, subscribe(longFilters(0)))],
  },
  "many subscribers to all retained messages": { clients: CALLERS, packets: () => repeated(3, STUCK) },
};

const MORE: Readonly<Record<string, Case>> = {
  "long filters": { clients: CALLERS, packets: (client) => [subscribe(longFilters(client))] },
  "as many filters as a client may have": {
    clients: 20,
    packets: (client) => [subscribe(times(50_000, (at) => `${client}/${at >> 1}/+/${at & 1}`))],
  },
  "filters that each scan all retained messages": {
    clients: 1,
    packets: () => [subscribe(times(50_000, (at) => `+/+/${at}`))],
  },
  "unsubscribed filters that a stuck retained delivery still holds": {
    clients: CALLERS,
    packets: (client) => [STUCK, subscribe(longFilters(client)), unsubscribe(longFilters(client))],
  },
  "filters that wait for their commit": {
    clients: CALLERS,
    isKept: true,
    packets: () => [unsubscribe(times(100_000, () => "a"))],
  },
  "persistent sessions that repeat their filters": {
    clients: 3,
    isKept: true,
    packets: (client) => [STUCK, ...repeated(25, subscribe(longFilters(client)))],
  },
  "tens of thousands of shared subscriptions": {
    clients: 2,
    packets: (client) => [subscribe(times(25_000 * (1 + client), (at) => `$share/${client}/${at}`))],
  },
};

describe.each(sample<Role[]>(["member"], ["member", "edge", "worker"]))("the %s survives", (role) => {
  it.each(Object.entries(sample(QUICK, { ...QUICK, ...MORE })))(
    "%s",
    async (name, { clients, isKept, packets }) => {
      const { front, assertAlive } = await staged(role);
      await converse(front, [
        connectPacket("filler"),
        ...times(sample(2_000, 20_000), (at) => retain(`many/${at}`)),
      ]);
      const all = await Promise.all(
        times(clients, (at) => converse(front, [connectPacket(`c${at}`, !isKept), ...packets(at)])),
      );
      await assertAlive(name);
      expect(all.some(({ answers }) => answers.length > 1)).toBe(true);
      for (const { socket } of all) socket.destroy();
      // Closing the connections frees the memory, so a new subscription is granted.
      const granted = async () =>
        (await converse(front, [connectPacket("late"), subscribe(["a"])])).answers[1]?.[2];
      await expect.poll(granted).toBe(1);
    },
  );

  it("more subscriptions than its commit queue holds, and acknowledges each packet in order", async () => {
    const { front } = await staged(role);
    const packets = [unsubscribe(times(50_000, () => "a")), subscribe(["a", "b"]), subscribe(["c"])];
    const all = await Promise.all(
      times(3, (at) => converse(front, [connectPacket(`c${at}`, false), ...packets])),
    );
    for (const { answers } of all)
      expect(answers.map((body) => [...body.subarray(2)])).toEqual([[], [], [1, 1], [1]]);
  });

  it("500 filters that each scan all retained messages, and still serves the last filter", async () => {
    const { front } = await staged(role);
    await converse(front, [connectPacket("filler"), ...times(200, (at) => retain(`many/${at}`))]);
    const { topics } = await converse(front, [
      connectPacket("c"),
      subscribe([...times(500, (at) => `+/+/${at}`), "+/7"]),
    ]);
    await expect.poll(() => topics).toEqual(["many/7"]);
  });

  it("packets that consist almost entirely of properties", async () => {
    const { front, assertAlive } = await staged(role);
    // Build a huge property list. It is a length followed by data, so build a packet and drop that packet's first byte.
    const properties = packet(0, Buffer.alloc(sample(200_000, 4_000_000), "\x26\0\0\0\0")).subarray(1);
    const bytes = packet(0x82, Buffer.from([0, 1]), properties, Buffer.from("\0\x01a\x01"));
    const hello = generate({ cmd: "connect", clientId: "", protocolVersion: 5 });
    const all = await Promise.all(times(CALLERS, () => converse(front, [hello, bytes])));
    await assertAlive("properties");
    expect(all.map(({ answers }) => answers[1]?.at(-1))).toEqual(times(CALLERS, () => 1));
  });
});
