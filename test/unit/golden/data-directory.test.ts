/**
 * Tests starting on a saved data directory of an earlier release. That node was killed, and its log has commands in
 * format version 1. Every acknowledged message must still be there. A later release's directory must be rejected.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { brotliDecompressSync } from "node:zlib";
import { afterEach, describe, expect, test } from "vitest";
import { lastCode } from "../../../load/campaigns/harness/node-ends.ts";
import {
  type HistoryRecord,
  HttpConnection,
  metricOf,
  readHistory,
  topicPath,
} from "../../../load/lib/http-client.ts";
import { spawnServer, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { startTestNode } from "../../support/test-node.ts";

interface Fixture {
  /** The files by path, compressed with Brotli and encoded in base64. */
  readonly files: Readonly<Record<string, string>>;
  readonly acknowledged: Readonly<Record<string, readonly Acknowledged[]>>;
}

interface Acknowledged {
  readonly id: string;
  readonly offset: number;
  readonly payload: string;
}

const { files, acknowledged } = JSON.parse(
  readFileSync(join(import.meta.dirname, "data-directory-v1.json"), "utf8"),
) as Fixture;
const START_TIMEOUT_MS = 60_000;
/** The fixture's messages have a fixed date, so retention must not remove them by age. */
const KEEPS_ALL = ["--retention-age", "36500d"];

const directories: string[] = [];
afterEach(() => {
  for (const directory of directories.splice(0)) removeDirectory(directory);
});

function unpacked(): string {
  const directory = temporaryDirectory("golden");
  directories.push(directory);
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), brotliDecompressSync(Buffer.from(content, "base64")));
  }
  return directory;
}

async function contents(connection: HttpConnection): Promise<Record<string, Acknowledged[]>> {
  const topics: Record<string, Acknowledged[]> = {};
  for (const topic of Object.keys(acknowledged)) {
    const records: Acknowledged[] = [];
    topics[topic] = records;
    const keep = ({ id, offset, payload = "" }: HistoryRecord): void => {
      records.push({ id, offset, payload });
    };
    await readHistory(connection, topic, keep);
  }
  return topics;
}

describe("a data directory of an earlier release", () => {
  test(
    "has every acknowledged message, accepts a new one, and keeps both after a kill",
    async () => {
      const dataDir = unpacked();
      const [topic = ""] = Object.keys(acknowledged);
      const first = await startServer({ dataDir, flags: KEEPS_ALL });
      const connection = new HttpConnection(first.http);
      expect(await contents(connection)).toEqual(acknowledged);
      const body = '{"text":"of today"}';
      const answer = await connection.ask("POST", `${topicPath(topic)}/messages`, body, {
        "content-type": "application/json",
      });
      expect(answer.status).toBeLessThan(300);
      connection.close();
      await first.child.stop("SIGKILL");

      const second = await startServer({ dataDir, flags: KEEPS_ALL });
      const again = new HttpConnection(second.http);
      const after = await contents(again);
      expect(after[topic]?.map(({ payload }) => payload)).toEqual([
        ...(acknowledged[topic] ?? []).map(({ payload }) => payload),
        body,
      ]);
      again.close();
      expect(await second.child.stop()).toBe(0);
    },
    START_TIMEOUT_MS,
  );

  test("has the same messages after its segments are compressed", async () => {
    const config = { dataDir: unpacked(), retentionAgeMs: 1e13, messageSegmentBytes: 64 * 1024 };
    const first = await startTestNode(config);
    await fetch(`${first.url}/topics/large/messages`, { method: "POST", body: "x".repeat(70_000) });
    const address = (port: number) => ({ host: "127.0.0.1", port });
    await expect
      .poll(() => metricOf(address(first.httpPort), "jangada_store_packed_bytes"))
      .toBeGreaterThan(0);
    await first.stop();
    const second = await startTestNode(config);
    const connection = new HttpConnection(address(second.httpPort));
    expect(await contents(connection)).toEqual(acknowledged);
    connection.close();
    await second.stop();
  });

  test(
    "fails with data_version if it is marked as written by a later release",
    async () => {
      const dataDir = unpacked();
      const file = join(dataDir, "node.json");
      const identity = JSON.parse(readFileSync(file, "utf8")) as Record<string, unknown>;
      writeFileSync(file, JSON.stringify({ ...identity, version: 99 }));
      const child = await spawnServer({ dataDir });
      expect(await child.exited).toBe(1);
      expect(lastCode(child.tail)).toBe("data_version");
    },
    START_TIMEOUT_MS,
  );
});
