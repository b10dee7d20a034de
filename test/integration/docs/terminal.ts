/**
 * Whoever follows a page: types its commands one after the other, in a directory of their own, and opens another terminal for what does not end.
 * Something is published all the while, so that subscribers have something to show.
 */
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { Child } from "../../../load/lib/children.js";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.js";
import {
  delay,
  freePort,
  isReady,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../load/lib/support.js";
import { readText } from "../../tidy/source.js";
import { PORTS_EACH, type Ports, translated, translatedFile } from "./pretend-network.js";

const run = promisify(execFile);

/** What does not end by itself. */
const GOES_ON =
  /^(npx jangada (serve|sub)|npm (start|run cluster)|docker compose .* up|curl -N|mosquitto_sub|mosquitto -c|nginx(?!.* -s stop)|caddy)\b/;
/** Has processes of its own, and stops them when it is asked to end. */
const ENDS_OTHERS = /^(npm run cluster|docker compose|nginx)\b/;
const STARTS_NODES = /^(npx jangada serve|npm (start|run cluster)|docker compose .* up)\b/;

/** Topics of the pages that something is published to. */
const LIVELY = ["room/1", "jobs/1", "lights/1", "house/garden", "doors/back", "chat/lobby/said"];
const PUBLISH_EVERY_MS = 250;
const PATIENCE_MS = 30_000;

/** Programs of the pages that a machine may lack, and what stands in for them. */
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
      const file = builtFile("test", "integration", "docs", "stand-ins", `${name}.js`);
      writeFileSync(join(bin, name), `#!/bin/sh\nexec "${process.execPath}" "${file}" "$@"\n`, {
        mode: 0o755,
      });
    }
    // Behind the others: the real programs come first, where there are any.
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

  /** Types commands. Throws when one fails, or shows nothing where something is expected. */
  async type(commands: readonly string[]): Promise<void> {
    for (const command of commands) {
      const [, name, value] = /^export (\w+)=(.*)$/.exec(command) ?? [];
      if (name !== undefined && value !== undefined) this.#environment[name] = this.#translated(value);
      else if (GOES_ON.test(command)) await this.#leaveRunning(command);
      else await this.#run(command);
    }
    // What was started last has come up too.
    await this.#nodesServe();
  }

  /** Closes the terminal in which a command goes on: it is gone at once. */
  async kill(command: string): Promise<void> {
    const other = this.#others.find((one) => one.command === command);
    if (other === undefined) throw new Error(`this does not go on: ${command}`);
    await other.child.stop("SIGKILL");
  }

  async close(): Promise<void> {
    await Promise.all(this.#others.map(({ child, signal }) => child.stop(signal)));
    removeDirectory(this.#directory);
  }

  async #leaveRunning(command: string): Promise<void> {
    const isNode = STARTS_NODES.test(command);
    if (!isNode) await this.#nodesServe();
    const child = await Child.start("sh", ["-c", `exec ${this.#translated(command)}`], this.#place());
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

  async #run(command: string): Promise<void> {
    await this.#nodesServe();
    const { env, cwd } = this.#place();
    const options = { cwd, env: { ...process.env, ...env }, timeout: PATIENCE_MS };
    await run("sh", ["-c", this.#translated(command)], options).catch(({ code, signal, stdout, stderr }) => {
      throw new Error(
        `this command failed (${signal ?? code}): ${command}\n${stdout}${stderr}\n${this.#tails()}`,
      );
    });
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

  /** Waits until the first node can take traffic; the last id that somebody saw is in `$id` from then on. */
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
