/** Tests how many messages are reported as lost when a session resumes. */
import { expect, test, vi } from "vitest";
import { createDeliveryContext } from "../../../../src/protocols/mqtt/delivery/context.ts";
import { MqttDelivery } from "../../../../src/protocols/mqtt/delivery/delivery.ts";
import { lostMessages } from "../../../../src/protocols/mqtt/delivery/lost.ts";
import { keptSession, standing } from "./support/session.ts";

test.each([
  { trimmed: 0, through: 5, lost: 0 },
  { trimmed: 5, through: 5, lost: 0 },
  { trimmed: 9, through: 5, lost: 4 },
])(
  "if retention removed positions up to $trimmed and a session received up to $through, it has lost $lost messages",
  ({ trimmed, through, lost }) => {
    const live = { through, inflightThrough: 0, done: [], received: [] };
    const session = keptSession({ live, subscriptions: [standing("a", 1)] });
    expect(lostMessages({ trimmedThrough: () => trimmed }, session)).toBe(lost);
  },
);

test("messages that retention removed before a subscription started do not count as lost", () => {
  const session = keptSession({
    live: { through: 5, inflightThrough: 0, done: [], received: [] },
    subscriptions: [standing("a", 1), standing("b", 1, { since: 20 }), standing("c", 2, { since: 30 })],
  });
  const lost = (trimmed: Record<string, number>): number =>
    lostMessages(
      { trimmedThrough: ({ filters }) => Math.max(0, ...filters.map(({ filter }) => trimmed[filter] ?? 0)) },
      session,
    );
  expect(lost({ b: 20, c: 29 })).toBe(0);
  expect(lost({ b: 22, c: 29 })).toBe(2);
  expect(lost({ b: 22, c: 33 })).toBe(13);
  expect(lost({ a: 6, c: 33 })).toBe(28);
});

test("shared and QoS 0 subscriptions are excluded from the count of lost messages", () => {
  const session = keptSession({
    subscriptions: [standing("a", 1, { share: "s" }), standing("b", 1), standing("c", 0)],
  });
  const asked: string[] = [];
  lostMessages(
    { trimmedThrough: ({ filters }) => asked.push(...filters.map(({ filter }) => filter)) },
    session,
  );
  expect(asked).toEqual(["b"]);
});

test("createDeliveryContext and MqttDelivery are exported", () => {
  expect([typeof createDeliveryContext, typeof MqttDelivery]).toEqual(["function", "function"]);
});

test("a session with many subscriptions is checked with the same filter set until they change", () => {
  const subscriptions = Array.from({ length: 40 }, (_, at) => standing(`a/${at}`, 1, { since: 7 }));
  const sessionWith = (list: typeof subscriptions) =>
    keptSession({ subscriptions: list.map((it) => ({ ...it, end: 0 })) });
  const trimmedThrough = vi.fn((_filters: object) => 0);
  const session = sessionWith(subscriptions);
  for (const one of [session, session, sessionWith(subscriptions.slice(1))])
    expect(lostMessages({ trimmedThrough }, one)).toBe(0);
  const [first, again, changed, ...others] = trimmedThrough.mock.calls.map(([filters]) => filters);
  expect([again === first, changed === first, others]).toEqual([true, false, []]);
  expect(lostMessages({ trimmedThrough: () => 9 }, session)).toBe(2);
});
