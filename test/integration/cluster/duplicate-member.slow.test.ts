/** Tests a copy of a member that starts at another address, with the original running and with it stopped. */
import { cpSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { publishMessage } from "../../support/http-calls.ts";
import { type Machine, machine, WAIT } from "./machine.ts";

vi.setConfig({ testTimeout: 120_000 });

test("a copy of a running member stops and is named, and takes over once the original has stopped", async () => {
  const [a, b, c, copy] = [await machine(1), await machine(2), await machine(3), await machine(2)];
  const listing = (all: readonly Machine[]): string => all.map(({ peer }, at) => `${at + 1}=${peer}`).join();
  for (const it of [a, b, c]) it.flags["initial-cluster"] = listing([a, b, c]);
  copy.flags["initial-cluster"] = listing([a, copy, c]);
  await Promise.all([a, b, c].map((it) => it.start()));
  await b.stop();
  cpSync(b.dataDir, copy.dataDir, { recursive: true });
  await b.start();

  await expect(copy.start()).rejects.toMatchObject({
    code: "member_duplicate",
    message: expect.stringContaining(`already running at ${b.peer}, so this process at ${copy.peer} stops`),
  });
  const named = { code: "member_duplicate", address: b.peer, newcomer: copy.peer };
  expect(b.lines).toContainEqual(expect.objectContaining(named));
  const cause = expect.stringContaining(`at ${b.peer}, and a duplicate at ${copy.peer}`);
  await expect
    .poll(async () => JSON.parse(await a.get("/overview")).problems, WAIT)
    .toContainEqual(expect.objectContaining({ kind: "member_duplicate", node: "2", cause }));
  await publishMessage(b.url, "kept", "by the original");

  await b.stop();
  cpSync(b.dataDir, `${copy.dataDir}.latest`, { recursive: true });
  copy.flags["data-dir"] = `${copy.dataDir}.latest`;
  expect((await copy.start()).nodeId).toBe("2");
  expect(await copy.get("/topics/kept/messages")).toContain("by the original");
});
