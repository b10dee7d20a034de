/** Tests the components that limit a request's memory use. test/integration/large-requests tests them in running nodes. */

import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import * as fc from "fast-check";
import type { FastifyRequest } from "fastify";
import { expect, it } from "vitest";
import * as z from "zod";
import { limits } from "../../../src/base/limits/limits.ts";
import { parseJsonBody } from "../../../src/protocols/http/request/json-body.ts";
import { RequestQueue } from "../../../src/protocols/http/request-queue.ts";
import { ResponseText } from "../../../src/protocols/http/response-text.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const response = (): ServerResponse => new ServerResponse(new IncomingMessage(new Socket()));

function parsed(json: unknown, schema: z.ZodType, spareBytes = 2 ** 30): unknown {
  const request = { body: Buffer.from(JSON.stringify(json)), headers: {} } as FastifyRequest;
  return parseJsonBody(request, schema, { entries: undefined, spareHeapBytes: () => spareBytes });
}

it("queued requests alternate between users, so one user's flood does not starve another", async () => {
  const turns = new RequestQueue(new ManualClock(), 1);
  let order = "";
  await Promise.all([..."aaaabb"].map((user) => turns.run(user, response(), async () => (order += user))));
  expect(order).toBe("aababa");
});

it("one user's long-running requests leave slots free for other users", async () => {
  const turns = new RequestQueue(new ManualClock(), 3, { ofOneUser: 2 });
  const ends: (() => void)[] = [];
  for (const user of "aaaa")
    void turns.run(user, response(), () => new Promise<void>((end) => ends.push(end)));
  for (const user of "bc") expect(await turns.run(user, response(), async () => ends.length)).toBe(2);
  ends[0]?.();
  await expect.poll(() => ends.length).toBe(3);
});

it("a queued request is dropped on disconnect or timeout, and a failed request frees its slot", async () => {
  const clock = new ManualClock();
  const turns = new RequestQueue(clock, 1);
  let fail = (_error: Error): void => undefined;
  const first = turns.run("a", response(), () => new Promise((_resolve, reject) => (fail = reject)));
  const leaving = response();
  const [left, late] = [leaving, response()].map((it) => turns.run("a", it, async () => "done"));
  leaving.emit("close");
  await expect(left).rejects.toMatchObject({ code: "overloaded" });
  clock.advance(limits.httpTurnWaitMs);
  await expect(late).rejects.toMatchObject({ code: "overloaded" });
  fail(new Error("broken"));
  await expect(first).rejects.toThrow("broken");
  expect(await turns.run("a", response(), async () => "done")).toBe("done");
});

it("a JSON response that is serialized in chunks equals the output of JSON.stringify", async () => {
  const long = Array(3).fill("😀\0".repeat(5_000));
  await fc.assert(
    fc.property(fc.jsonValue(), fc.boolean(), (value, isLong) => {
      const answer = { missing: undefined, value, rows: isLong ? long : [undefined, Number.NaN] };
      const whole = new ResponseText().addJson(answer).whole();
      expect([Buffer.isBuffer(whole), String(whole)]).toEqual([isLong, JSON.stringify(answer)]);
    }),
  );
});

it("validation of a list stops at the first invalid item, even in a nested list", () => {
  const seen = new Set<number>();
  const item = z.number().refine((number) => seen.add(number) && number < 2, "too high");
  const schema = z.object({ rows: z.array(z.object({ items: z.array(item).default([]) })).nullish() });
  expect(() => parsed({ rows: [{}, { items: [...Array(5_000).keys()] }] }, schema)).toThrow(
    "rows.1.items.2: too high",
  );
  expect([...seen]).toEqual([0, 1, 2]);
});

it("request validation accepts a whole long list that matches only one alternative of a union type", () => {
  const list = Array(1_000).fill(1);
  expect(parsed(list, z.union([z.array(z.string()), z.array(z.number())]))).toEqual(list);
});

it("a body too large for the free heap is rejected with an error that names the remedy", () => {
  const text = "x".repeat(2 ** 20);
  expect(() => parsed(text, z.string(), 2 ** 22)).toThrow(/4 MiB to spare.*--max-old-space-size/);
  expect(parsed(text, z.string(), 2 ** 23)).toBe(text);
});
