/** Starts the brokers of a run. Each is a mosquitto, or a node that imports the same bridge configuration with `jangada import mosquitto`. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { findProgram } from "../../lib/paths.ts";
import { startServer } from "../../lib/server.ts";
import { accepts, freePort, waitUntil } from "../../lib/support.ts";

export const PATIENCE_MS = 60_000;

export interface Broker {
  readonly port: number;
  /** Starts the broker. With `isEmpty`, its stored data is deleted first. */
  start(isEmpty: boolean): Promise<void>;
  stop(): Promise<void>;
}

interface Home {
  readonly port: number;
  readonly conf: string;
  readonly data: string;
}

/** `launch` starts the process. It must call `started` at once, so that the process is stopped even if a later step fails. */
async function brokerIn(
  directory: string,
  bridge: readonly string[],
  launch: (home: Home, isEmpty: boolean, started: (child: Child) => void) => Promise<void>,
): Promise<Broker> {
  const [port, conf, data] = [await freePort(), join(directory, "mosquitto.conf"), join(directory, "data")];
  const lines = [
    `listener ${port} 127.0.0.1`,
    "allow_anonymous true",
    // Set the user, because mosquitto would otherwise switch from root to a user who cannot write to the directory.
    `user ${userInfo().username}`,
    "persistence true",
    `persistence_location ${data}/`,
    "set_tcp_nodelay true",
    `log_dest file ${join(directory, "mosquitto.log")}`,
    ...bridge,
  ];
  mkdirSync(directory, { recursive: true });
  writeFileSync(conf, `${lines.join("\n")}\n`);
  let child: Child | undefined;
  return {
    port,
    start(isEmpty) {
      if (isEmpty) rmSync(data, { recursive: true, force: true });
      mkdirSync(data, { recursive: true });
      return launch({ port, conf, data }, isEmpty, (started) => {
        child = started;
      });
    },
    stop: async () => void (await child?.stop("SIGTERM", PATIENCE_MS)),
  };
}

export async function mosquittoIn(directory: string, bridge: readonly string[]): Promise<Broker> {
  const program = findProgram("mosquitto");
  if (program === null) throw new Error("mosquitto is not installed; install it");
  return brokerIn(directory, bridge, async ({ port, conf }, _, started) => {
    const child = await Child.start(program, ["-c", conf]);
    started(child);
    await waitUntil(() => child.ended || accepts(port), PATIENCE_MS);
    if (!(await accepts(port))) throw new Error(`mosquitto did not start\n${child.tail}`);
  });
}

export function nodeIn(directory: string, bridge: readonly string[], program: string): Promise<Broker> {
  return brokerIn(directory, bridge, async ({ port, conf, data }, isEmpty, started) => {
    started((await startServer({ dataDir: data, mqttPort: port, program })).child);
    if (!isEmpty) return;
    const args = [program, "import", "mosquitto", conf, "--data-dir", data];
    const importer = await Child.start(process.execPath, args, { cwd: directory });
    if ((await importer.exited) !== 0) throw new Error(`the import failed\n${importer.tail}`);
  });
}
