/** Crosses every way to publish (writers.ts) with every way to read (readers.ts), on one real node. */
import { expect, test } from "vitest";
import { READERS, type Seen } from "./readers.ts";
import { Stage, tokenLogin } from "./stage.ts";
import { FILTERS, publishAll, WRITERS } from "./writers.ts";

const READ = [...FILTERS, "$dead/#"];

/** The kinds of reader, with what each must get: the publishers, messages without them, or a refusal. */
const ROLES = [
  { user: "granted", asks: true, gets: "publishers" },
  { user: "granted", asks: false, gets: "no publishers" },
  { user: "reader", asks: true, gets: "refusal" },
] as const;

function refusal(error: unknown): "refusal" {
  if (error instanceof Error && error.message.startsWith("403 ")) return "refusal";
  throw error;
}

const byTopic = (seen: readonly Seen[]) => seen.map(({ topic, publisher }) => [topic, publisher]);

test("every reader gets the real publisher of every message, and only if it asks and has the permission", async () => {
  const stage = await Stage.start();
  await stage.grant("granted", "read,publisher", ...READ);
  await stage.grant("reader", "read", ...READ);
  const cells = Object.entries(READERS).flatMap(([way, reader]) =>
    ROLES.map((role) => ({ way, reader, ...role })),
  );
  const opened = await Promise.all(
    cells.map(async (cell, at) => {
      const attempt = { stage, login: await tokenLogin(cell.user), asks: cell.asks, name: `reader-${at}` };
      return { ...cell, finish: await cell.reader(attempt).catch(refusal) };
    }),
  );

  await publishAll(stage);

  for (const { way, gets, finish } of opened) {
    const seen = finish === "refusal" ? finish : await finish().catch(refusal);
    if (gets === "refusal" || seen === "refusal") expect.soft(seen, way).toBe(gets);
    else {
      const expected = seen.map(({ topic }) => [
        topic,
        gets === "publishers" ? WRITERS[topic]?.publisher : undefined,
      ]);
      expect.soft(byTopic(seen), `${way}: ${gets}`).toEqual(expected);
      // Only the two MQTT readers that say why may lack one of the topics.
      expect
        .soft(new Set(seen.map(({ topic }) => topic)).size, way)
        .toBeGreaterThanOrEqual(Object.keys(WRITERS).length - (/resumed|shared/.test(way) ? 1 : 0));
    }
  }
}, 120_000);
