/**
 * Tests a single node that is restored from an old copy of its data directory. The node then reuses message positions.
 * A subscriber from before the restore must still get every message that is published after it.
 */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { type HistoryRecord, HttpConnection, readHistory, topicPath } from "../../../load/lib/http-client.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

/** Publishes the payloads in sequence and returns their event ids. */
async function publish({ http }: Server, payloads: readonly string[]): Promise<string[]> {
  const connection = new HttpConnection(http);
  const ids: string[] = [];
  for (const payload of payloads) {
    const { body } = await connection.ask("POST", `${topicPath("a")}/messages`, payload, {
      "content-type": "text/plain",
    });
    ids.push(String(JSON.parse(body).id));
  }
  connection.close();
  return ids;
}

async function readAfter({ http }: Server, after: string | null): Promise<(string | undefined)[]> {
  const connection = new HttpConnection(http);
  const payloads: (string | undefined)[] = [];
  const keep = ({ payload }: HistoryRecord): void => void payloads.push(payload);
  await readHistory(connection, "a", keep, { after });
  connection.close();
  return payloads;
}

it("after a restore, no event id is reused and earlier readers skip no new message", async () => {
  const root = temporaryDirectory("backup");
  const [dataDir, backup] = [join(root, "data"), join(root, "backup")];
  const first = await startServer({ dataDir });
  const kept = await publish(first, ["1", "2", "3"]);
  await first.child.stop();
  cpSync(dataDir, backup, { recursive: true });

  const second = await startServer({ dataDir });
  const lost = await publish(second, ["4", "5", "6"]);
  expect(await readAfter(second, kept[1] ?? "")).toEqual(["3", "4", "5", "6"]);
  await second.child.stop();
  removeDirectory(dataDir);
  cpSync(backup, dataDir, { recursive: true });

  const third = await startServer({ dataDir });
  const anew = await publish(third, ["seven", "eight"]);
  expect(new Set([...kept, ...lost, ...anew]).size).toBe(8);
  for (const id of lost) expect(await readAfter(third, id)).toEqual(["seven", "eight"]);
  expect(await readAfter(third, kept[1] ?? "")).toEqual(["3", "seven", "eight"]);
  expect(await readAfter(third, anew[0] ?? "")).toEqual(["eight"]);
  await third.child.stop("SIGKILL");

  const fourth = await startServer({ dataDir });
  expect(await readAfter(fourth, lost[2] ?? "")).toEqual(["seven", "eight"]);
  expect(await readAfter(fourth, anew[0] ?? "")).toEqual(["eight"]);
  await fourth.child.stop();
  removeDirectory(root);
});
