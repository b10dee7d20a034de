/**
 * Simulates a reader who follows a page. It runs the commands in order in a temporary directory, and leaves
 * long-running ones in the background. It also publishes messages, so that subscribers have something to print.
 */
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot, sourceFile } from "../../../load/lib/paths.ts";
import {
  delay,
  freePort,
  isReady,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import { PORTS_EACH, type Ports, translated, translatedFile } from "./pretend-network.ts";

const run = promisify(execFile);

/** Commands that run until they are stopped. */
const GOES_ON =
  /^(npx jangada (serve|sub)|npm (start|run cluster)|docker compose .* up|curl -N|mosquitto_sub(?!.* -E)|mosquitto -c|nginx(?!.* -s stop)|caddy)\b/;
/** Commands that have child processes, and stop them on SIGTERM. */
const ENDS_OTHERS = /^(npm run cluster|docker compose|nginx)\b/;
/** Commands whose whole process group gets the signal, because Docker 20 does not pass it on to its Compose plugin. */
const STOPS_AS_GROUP = /^docker compose\b/;
const STARTS_NODES = /^(npx jangada serve|npm (start|run cluster)|docker compose .* up)\b/;

/** The topics used in the docs that get background messages. */
const LIVELY = ["room/1", "jobs/1", "lights/1", "house/garden", "doors/back", "chat/lobby/said"];
const PUBLISH_EVERY_MS = 250;
const PATIENCE_MS = 30_000;

/** Programs used in the docs that may not be installed. Each has a replacement in stand-ins/. */
const STAND_INS = ["curl", "mosquitto_pub", "mosquitto_sub", "openssl"] as const;

export class Terminal {
  readonly #directory = temporaryDirectory("pages");
  readonly ports: Ports;
  readonly #environment: Record<string, string>;
  readonly #others: { readonly command: string; readonly child: Child; readonly signal: NodeJS.Signals }[] =
    [];
  #hasNodes = false;

  private constructor(ports: Ports) {
    this.ports = ports;
    const bin = join(this.#directory, "bin");
    mkdirSync(bin);
    for (const name of STAND_INS) {
      const file = sourceFile("test", "integration", "docs", "stand-ins", `${name}.ts`);
      writeFileSync(join(bin, name), `#!/bin/sh\nexec "${process.execPath}" "${file}" "$@"\n`, {
        mode: 0o755,
      });
    }
    // The replacements come last in PATH, so that the real programs are used if they are installed.
    this.#environment = {
      PATH: [process.env["PATH"], bin].join(delimiter),
      JANGADA_URL: `http://127.0.0.1:${ports.http}`,
      HOME: this.#directory,
    };
    writeFileSync(join(this.#directory, "README.md"), readText("README.md"));
    const recipes = join("docs", "recipes");
    mkdirSync(join(this.#directory, recipes), { recursive: true });
    for (const name of readdirSync(join(repositoryRoot(), recipes))) {
      const text = translatedFile(name, readText(join(recipes, name)), ports);
      writeFileSync(join(this.#directory, recipes, name), text);
    }
  }

  static async open(): Promise<Terminal> {
    const [mqtt, http, peer] = [await freeStretch(), await freeStretch(), await freeStretch()];
    return new Terminal({ mqtt, http, peer, edge: await freeStretch(), front: await freeStretch() });
  }

  /** Runs commands. Throws if one fails, or if a long-running one prints nothing. */
  async type(commands: readonly string[]): Promise<void> {
    for (const command of commands) {
      const [, name, value] = /^export (\w+)=(.*)$/.exec(command) ?? [];
      const [, variable, inner = ""] = /^(\w+)=\$\((.*)\)$/.exec(command) ?? [];
      if (name !== undefined && value !== undefined) this.#environment[name] = this.#translated(value);
      else if (variable !== undefined) this.#environment[variable] = await this.#run(inner);
      else if (GOES_ON.test(command)) await this.#leaveRunning(command);
      else await this.#run(command);
    }
    // Wait for the nodes, in case the last command started one.
    await this.#nodesServe();
  }

  /** Kills a long-running command, as if its terminal were closed. */
  async kill(command: string): Promise<void> {
    const other = this.#others.find((one) => one.command === command);
    if (other === undefined) throw new Error(`this does not go on: ${command}`);
    await other.child.stop("SIGKILL");
  }

  async close(): Promise<void> {
    const stopped = this.#others.map(({ command, child, signal }) => {
      if (!STOPS_AS_GROUP.test(command) || child.ended) return child.stop(signal);
      process.kill(-child.pid, signal);
      return child.exited;
    });
    await Promise.all(stopped);
    removeDirectory(this.#directory);
  }

  async #leaveRunning(command: string): Promise<void> {
    const isNode = STARTS_NODES.test(command);
    if (!isNode) await this.#nodesServe();
    const options = { ...this.#place(), ownGroup: STOPS_AS_GROUP.test(command) };
    const child = await Child.start("sh", ["-c", `exec ${this.#translated(command)}`], options);
    this.#others.push({ command, child, signal: ENDS_OTHERS.test(command) ? "SIGTERM" : "SIGKILL" });
    this.#hasNodes ||= isNode;
    const isOver = new AbortController();
    const publishing = isNode ? Promise.resolve() : this.#publish(isOver.signal);
    try {
      await child.waitForLine((line) => line !== "" || undefined, PATIENCE_MS, `a line of: ${command}`);
    } finally {
      isOver.abort();
      await publishing;
    }
  }

  /** Runs one command, and returns what it printed. */
  async #run(command: string): Promise<string> {
    await this.#nodesServe();
    const { env, cwd } = this.#place();
    const options = { cwd, env: { ...process.env, ...env }, timeout: PATIENCE_MS };
    const done = run("sh", ["-c", this.#translated(command)], options);
    const { stdout } = await done.catch(({ code, signal, stdout, stderr }) => {
      throw new Error(
        `this command failed (${signal ?? code}): ${command}\n${stdout}${stderr}\n${this.#tails()}`,
      );
    });
    return stdout.trim();
  }

  #tails(): string {
    return this.#others.map(({ command, child }) => `${command}\n${child.tail}`).join("\n\n");
  }

  #translated(command: string): string {
    return translated(command, this.ports, join(repositoryRoot(), "dist"));
  }

  #place(): { readonly cwd: string; readonly env: Readonly<Record<string, string>> } {
    return { cwd: this.#directory, env: this.#environment };
  }

  /** Waits until the first node is ready, and sets `$id` to a valid event id for later commands. */
  async #nodesServe(): Promise<void> {
    if (!this.#hasNodes) return;
    if (!(await waitUntil(() => isReady(this.#environment["JANGADA_URL"] ?? ""), PATIENCE_MS)))
      throw new Error(`no node is ready\n${this.#tails()}`);
    this.#environment["id"] ??= await this.#publishOnce("room/1");
  }

  async #publish(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      for (const topic of LIVELY) await this.#publishOnce(topic);
      await delay(PUBLISH_EVERY_MS);
    }
  }

  async #publishOnce(topic: string): Promise<string> {
    const url = `${this.#environment["JANGADA_URL"]}/topics/${encodeURIComponent(topic)}/messages`;
    const answer = (await (await fetch(url, { method: "POST", body: "lively" })).json()) as { id: string };
    return answer.id;
  }
}

function freeStretch(): Promise<number> {
  return freePort(PORTS_EACH);
}
