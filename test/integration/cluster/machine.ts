/** Runs a cluster member with TLS and a cluster secret. A test can stop it, and restart it with the same flags. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import type { StartupProgress } from "../../../src/node/lifecycle.ts";
import { type RunningNode, startNode } from "../../../src/node/node.ts";
import type { NodeStatus } from "../../../src/replica/broker.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { middle, server } from "../tls/certificates.ts";
import { type Line, loggerInto } from "../tls/support.ts";

export const WAIT = { timeout: 30_000 };

export class Machine {
  readonly lines: Line[] = [];
  readonly url: string;
  readonly peer: string;
  readonly dataDir: string;
  readonly flags: Record<string, string | number>;
  autoReplace = true;
  progress: StartupProgress | undefined;
  /** Stops the node, even if it is still starting. */
  stop = async (): Promise<void> => undefined;

  constructor(id: number, port: number) {
    const root = testDirectory("auto-replace");
    writeFileSync(join(root, "secret"), "0123456789abcdef".repeat(4), { mode: 0o600 });
    writeFileSync(join(root, "server.pem"), middle.cert + server.key + server.cert, { mode: 0o600 });
    this.url = `http://127.0.0.1:${port}`;
    this.peer = `127.0.0.1:${port + 1}`;
    this.dataDir = join(root, "data");
    this.flags = {
      "node-id": id,
      "data-dir": this.dataDir,
      "cluster-secret-file": join(root, "secret"),
      "tls-cert": join(root, "server.pem"),
      "http-port": port,
      "peer-port": port + 1,
      "https-port": 0,
      "mqtt-port": 0,
      "mqtts-port": 0,
    };
    onTestFinished(() => this.stop());
  }

  config(): ServeConfig {
    const argv = Object.entries(this.flags).map(([name, value]) => `--${name}=${value}`);
    return loadConfig({
      argv,
      environment: { JANGADA_AUTO_REPLACE: String(this.autoReplace) },
      readFile: () => "",
    }) as ServeConfig;
  }

  start(): Promise<RunningNode> {
    const stopAsked = new Promise<void>((resolve) => {
      this.stop = async () => {
        resolve();
        await (await started)?.stop();
      };
    });
    const onStarting = (progress: StartupProgress): void => {
      this.progress = progress;
    };
    const starting = startNode(this.config(), { logger: loggerInto(this.lines), stopAsked, onStarting });
    const started = starting.catch(() => undefined);
    return starting;
  }

  async wipe(): Promise<void> {
    await this.stop();
    rmSync(this.dataDir, { recursive: true });
  }

  async get(path: string): Promise<string> {
    return (await fetch(this.url + path, { headers: { connection: "close" } })).text();
  }

  /** Waits until exactly these nodes are members, and all of them vote. */
  async expectVoters(...ids: number[]): Promise<void> {
    const members = async (): Promise<unknown[]> => {
      const status: NodeStatus = JSON.parse(await this.get("/cluster?consistency=local"));
      return status.members.map(({ id, role }) => (role === "learner" ? role : Number(id)));
    };
    await expect.poll(members, WAIT).toEqual(ids);
  }

  async expectError(text: string): Promise<void> {
    const line = expect.objectContaining({ code: "member_wiped", msg: expect.stringContaining(text) });
    await expect.poll(() => this.lines, WAIT).toContainEqual(line);
  }
}

export async function machine(id: number): Promise<Machine> {
  return new Machine(id, await freePort(2));
}
