/** The rows for starting a node or a command, for backups and for erasure. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { askOnce } from "../../../lib/http-client.ts";
import { startServer } from "../../../lib/server.ts";
import { waitUntil } from "../../../lib/support.ts";
import type { Context } from "../context.ts";
import { type Feature, type Size, TOPICS } from "../feature.ts";
import { USED } from "../used-node.ts";

const BACKUP: Size = [(USED.pictures * USED.pictureBytes) / 1e6, "MB of history"];

/** Starts the stopped server, and expects a retained value from before. */
async function restart(c: Context, topic: string): Promise<boolean> {
  await c.host.start();
  const { client, inbox } = await c.mqtt();
  await client.subscribeAsync(topic, { qos: 0 });
  await inbox.take();
  await client.endAsync();
  return true;
}

/** Starts a node on the restored directory, and expects all pictures. */
async function isRestored(c: Context): Promise<boolean> {
  const { child, http } = await startServer({ dataDir: join(c.directory, "data"), program: c.build.program });
  const { body } = await askOnce(http, "GET", "/topics/camera").finally(() => child.stop("SIGKILL"));
  return JSON.parse(body).messages === USED.pictures * c.host.scale;
}

/** Erases what was deleted, and waits until the node has rewritten its files. */
async function erase(c: Context): Promise<boolean> {
  const { through } = await c.ask<Wire.Erasure>("POST", "/erasure");
  return waitUntil(
    async () => (await c.ask<Wire.Erasure>("POST", `/erasure?through=${through}`)).done,
    30_000,
    100,
  );
}

export const storage: readonly Feature[] = [
  {
    name: "restart",
    of: "messages",
    work: "start after a clean stop",
    size: TOPICS,
    grows: true,
    mosquitto: true,
    serve: (c) => ({ before: () => c.host.stop(), run: () => restart(c, `tele/${c.device()}/state`) }),
  },
  {
    name: "restart-empty",
    of: "messages",
    work: "the same with one retained topic",
    prepare: (c) => c.ask("POST", `${c.path}/messages?retain=true`, c.reading()),
    serve: (c) => ({ before: () => c.host.stop(), run: () => restart(c, c.topic) }),
  },
  {
    name: "version",
    of: "monitoring",
    work: "print the version",
    isLocal: true,
    cli: (c) => c.command("--version", /\d+\.\d+/),
  },
  {
    name: "help",
    of: "monitoring",
    work: "print the help",
    isLocal: true,
    cli: (c) => c.command("--help", /serve/),
  },
  {
    name: "backup",
    of: "backups",
    work: "take a backup",
    size: BACKUP,
    grows: true,
    http: (c) => async () => {
      const response = await fetch(`${c.url}/backup`, { method: "POST" });
      return response.ok && (await response.arrayBuffer()).byteLength > c.size * 1e6;
    },
    // The command verifies the file that it writes.
    cli: (c) => c.command("backup saved", /saved/),
  },
  {
    name: "restore",
    of: "backups",
    work: "restore a backup",
    size: BACKUP,
    grows: true,
    isLocal: true,
    prepare: (c) => c.cli("backup saved"),
    cli: (c) => ({
      before: async () => rmSync(join(c.directory, "data"), { recursive: true, force: true }),
      run: c.command("restore saved --data-dir data", /./),
      after: () => isRestored(c),
    }),
  },
  {
    name: "erase",
    of: "retention",
    work: "erase a deleted topic, which rewrites the state",
    size: TOPICS,
    grows: true,
    http: (c) => ({ before: () => c.publish().then(() => c.ask("DELETE", c.path)), run: () => erase(c) }),
  },
];
