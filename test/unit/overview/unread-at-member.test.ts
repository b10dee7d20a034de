import { expect, test } from "vitest";
import type { NodeLinks } from "../../../src/replica/peers/node-query.ts";
import { UnreadAtMember } from "../../../src/services/overview/statistics/unread-at-member.ts";

test("an edge omits the QoS 0 messages of an offline session", async () => {
  const handlers = new Map();
  const links: NodeLinks = {
    self: () => "edge",
    nodes: () => [],
    serve: (name, handler) => handlers.set(name, handler),
    ask: async (_node, name, question) => handlers.get(name)(question),
  };
  const counter = new UnreadAtMember(
    links,
    () => 10,
    async (readers, counted) => {
      for (const reader of readers)
        counted(reader, { messages: reader.isOffline ? 2 : 10, isExact: true, inflow: 0 });
    },
  );
  const cursors = new Map([["camera/#", 0]]);
  const counts: number[] = [];
  await counter.count([{ cursors, isOffline: true }, { cursors }], (_, { messages }) =>
    counts.push(messages),
  );
  expect(counts).toEqual([2, 10]);
});
