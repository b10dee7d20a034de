/** Tests that a SUBSCRIBE or UNSUBSCRIBE takes the same work however many subscriptions the client has. */
import { expect, test } from "vitest";
import { Hub } from "../../integration/mqtt/support/hub.ts";
import { startMqtt } from "../../integration/mqtt/support/server.ts";
import { KEPT } from "../../integration/mqtt/support/v5.ts";
import { callsDuring } from "../../support/call-count.ts";
import { until } from "../../support/until.ts";
import { change, grant, limit, user } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

const ROUNDS = 10;

interface Case {
  readonly filter: (index: number) => string;
  readonly isRetained?: boolean;
  /** Whether the client acknowledges nothing, so that it has a backlog and unfinished retained deliveries. */
  readonly isStalled?: boolean;
}

const topicOf = (index: number): string => `d/${index}/v`;
const CASES: Readonly<Record<string, Case>> = {
  "topic names": { filter: topicOf },
  wildcards: { filter: (index) => `d/${index}/+` },
  "filters that permissions narrow": { filter: (index) => `+/${index}/v` },
  "shared subscriptions": { filter: (index) => `$share/g/${topicOf(index)}` },
  "retained messages": { filter: topicOf, isRetained: true },
  "a backlog": { filter: topicOf, isStalled: true },
  "retained messages and a backlog": { filter: topicOf, isRetained: true, isStalled: true },
};

/** Returns the function calls for a few changes by a user with a quota, whose client has `size` subscriptions. */
async function callsAmong(size: number, isPersistent: boolean, it: Case): Promise<number> {
  const server = await startMqtt();
  const { broker } = server;
  const publish = (index: number, retain = false) =>
    broker.perform(publishOf(topicOf(index), "m", {}, { qos: 1, retain }));
  try {
    await broker.perform(change(user("a"), grant("a", "read", "d/#"), limit("a", { subscriptions: 10_000 })));
    const hub = await Hub.connected(server.port, "hub", {
      flags: isPersistent ? 0xc0 : 0xc2,
      properties: `${isPersistent ? KEPT.properties : ""} ${it.isStalled ? "21 00 01" : ""}`,
      rest: "00 01 'a' 00 02 'pw'",
    });
    hub.acknowledges = !it.isStalled;
    const indexes = Array.from({ length: size + 2 * ROUNDS }, (_, index) => index);
    if (it.isRetained) await Promise.all(indexes.map((index) => publish(index, true)));
    await hub.ask(indexes.slice(0, size).map((index) => hub.subscribe(it.filter(index))));
    if (it.isRetained && !it.isStalled) await hub.receive(size);
    await hub.ping();
    if (!it.isStalled) await until(() => broker.state.sessions.byClientId("hub")?.passes.length === 0);

    const rounds = async (from: number): Promise<void> => {
      for (let index = from; index < from + ROUNDS; index += 1) {
        // Commit a message together with the SUBSCRIBE, as happens when other clients are publishing.
        const commit = broker.holdCommits();
        hub.raw.send(hub.subscribe(it.filter(index)));
        if (isPersistent || it.filter(0).startsWith("$share")) await hub.ping();
        const published = publish(0);
        commit();
        await Promise.all([published, hub.responses(1)]);
        await publish(index);
        await hub.ask(hub.subscribe(it.filter(index)));
        await hub.ask(hub.unsubscribe(it.filter(index - size + 1)));
      }
    };
    // The first changes build the indexes.
    await rounds(size);
    return await callsDuring(() => rounds(size + ROUNDS));
  } finally {
    await server.close();
  }
}

test.each(
  Object.entries(CASES).flatMap(([name, it]) => [
    ["clean", name, it] as const,
    ["persistent", name, it] as const,
  ]),
)(
  "changes of a %s session with %s cost less than twice as much at ten times the size",
  async (kind, _, it) => {
    const few = await callsAmong(150, kind === "persistent", it);
    const many = await callsAmong(1_500, kind === "persistent", it);
    expect(few).toBeGreaterThan(100 * ROUNDS);
    expect(many).toBeLessThan(2 * few);
  },
);
