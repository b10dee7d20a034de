/** Tests which dead letters the preview of a deletion reads. */
import { expect, it } from "vitest";
import { countErasedLetters } from "../../../src/services/retention/erased-letters.ts";
import { ORIGIN } from "../../../src/state-machine/dead-letters/letter-format.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import {
  buildMessageProperties,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { Stream } from "../contracts/message-store.stream.ts";

it("a count reads only new letters, and those from the deleted topics", async () => {
  const topic = { id: 1, name: "$dead/mail" };
  const stream = new Stream();
  const letters: StoredMessage[] = [];
  const bury = (count: number, ...origins: string[]) => {
    const userProperties = origins.flatMap((origin) =>
      ORIGIN.map((name, at) => [name, at ? "1" : origin] as const),
    );
    const properties = buildMessageProperties({ ...readMessageProperties(new Uint8Array()), userProperties });
    for (let nth = 0; nth < count; nth += 1) letters.push({ ...stream.message(1, { properties }), topic });
  };
  let read = 0;
  const messages = {
    async history(_topic: unknown, after: number, limit: number, through = 0) {
      const page = letters.slice(after, Math.min(through, after + limit));
      read += page.length;
      return { messages: page, next: after + page.length, trimmedThrough: 0 };
    },
  };
  const countOf = async (pattern: string) => {
    read = 0;
    const head = letters.length;
    const deadTopics = [{ ...topic, messages: head, newestPosition: head }];
    return { count: await countErasedLetters({ head, messages }, deadTopics, pattern), read };
  };
  bury(1_500, "other");
  bury(3, "mail/a");
  bury(2, "mail/b", "$dead/first");
  bury(500, "other");
  expect(await countOf("mail/a")).toEqual({ count: 3, read: 2_005 });
  expect(await countOf("mail/#")).toEqual({ count: 5, read: 5 });
  expect(await countOf("tele/#")).toEqual({ count: 0, read: 0 });
  bury(1, "tele/x");
  expect(await countOf("tele/#")).toEqual({ count: 1, read: 1 });
  const concurrent = await Promise.all([countOf("other"), countOf("other")]);
  expect(concurrent.map(({ count }) => count)).toEqual([2_000, 2_000]);
});
