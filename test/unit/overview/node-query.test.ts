import { expect, it } from "vitest";
import * as z from "zod";
import { type NodeLinks, NodeQuery } from "../../../src/replica/peers/node-query.ts";

it("a query to all nodes returns their responses, and lists the nodes that gave no valid response", async () => {
  let served = (_question: unknown): Promise<unknown> => Promise.reject(new Error("nothing is served"));
  const links: NodeLinks = {
    self: () => "self",
    nodes: () => ["self", "peer", "older", "odd"],
    serve: (_name, answer) => {
      served = answer;
    },
    ask: async (node, name, question) => {
      if (node === "older") throw new Error(`this release knows no call ${name}`);
      return node === "odd" ? "text" : served(question);
    },
  };
  const inquiry = new NodeQuery(
    links,
    { name: "double", question: z.number(), answer: z.number() },
    async (n) => 2 * n,
  );
  const { responses, unanswered } = await inquiry.atAll(21);
  expect([Object.fromEntries(responses), unanswered]).toEqual([{ self: 42, peer: 42 }, ["older", "odd"]]);
  await expect(served("21")).rejects.toThrow();
});
