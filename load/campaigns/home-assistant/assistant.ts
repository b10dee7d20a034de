/** Controls a Home Assistant process through driver.py. It can start, query, stop and kill the process. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { repositoryRoot } from "../../lib/paths.ts";

const DRIVER = join(repositoryRoot(), "load", "campaigns", "home-assistant", "driver.py");
const PACKAGES = ["homeassistant", "paho-mqtt", "aiohasupervisor", "ifaddr", "psutil-home-assistant"];
const START_TIMEOUT_MS = 120_000;
const ANSWER_TIMEOUT_MS = 60_000;

/** The state of each entity by its id. */
export type States = Readonly<Record<string, string | undefined>>;

export interface Facts {
  readonly integrations: readonly string[];
  readonly devices: number;
  /** What Home Assistant asks its user to repair in the MQTT integration. */
  readonly repairs: readonly string[];
  /** The number of messages received on each filter since `listen` was called. */
  readonly counts: Readonly<Record<string, number>>;
}

interface Line {
  readonly started?: true;
  readonly id?: number;
  readonly answer?: unknown;
  readonly error?: string;
  readonly log?: string;
  readonly problem?: string;
}

function parse(line: string): Line {
  return line.startsWith('{"') ? (JSON.parse(line) as Line) : { log: line };
}

/** Returns the version of Home Assistant that this Python has installed, or the reason why it cannot run the driver. */
export function installedIn(python: string): { readonly version: string } | { readonly lack: string } {
  const script = "import importlib.metadata as m, sys; print([m.version(name) for name in sys.argv[1:]][0])";
  const { error, status, stdout, stderr } = spawnSync(python, ["-I", "-c", script, ...PACKAGES], {
    encoding: "utf8",
  });
  if (error !== undefined) return { lack: error.message };
  return status === 0 ? { version: stdout.trim() } : { lack: stderr.trim().split("\n").at(-1) ?? "" };
}

export class Assistant {
  /** Home Assistant's warnings and errors, collected across restarts. */
  readonly log: string[] = [];
  /** The connections and integrations that Home Assistant tried to use, and that the driver blocked. */
  readonly problems: string[] = [];
  readonly #python: string;
  readonly #args: readonly string[];
  #child: Child | undefined;
  #lastId = 0;

  /** The driver lets Home Assistant connect only to the given port of 127.0.0.1. */
  constructor(python: string, directory: string, port: number) {
    this.#python = python;
    this.#args = ["-I", DRIVER, directory, String(port)];
  }

  async start(): Promise<void> {
    this.#child = await Child.start(this.#python, this.#args);
    this.#child.onLine((line) => {
      const { log, problem } = parse(line);
      if (log !== undefined) this.log.push(log);
      if (problem !== undefined) this.problems.push(problem);
    });
    await this.#child.waitForLine(
      (line) => parse(line).started,
      START_TIMEOUT_MS,
      "Home Assistant had started",
    );
  }

  /** Stops Home Assistant cleanly, so that it saves its device and entity registries. */
  async stop(): Promise<void> {
    this.#child?.write(JSON.stringify({ name: "stop" }));
    const code = await this.#child?.exited;
    if (code !== 0) throw new Error(`Home Assistant ended with ${code}\n${this.#child?.tail}`);
  }

  async kill(): Promise<void> {
    await this.#child?.stop("SIGKILL");
  }

  /** Fills in the integration's form by its labels, and resolves with the form's errors. */
  connect(fields: Readonly<Record<string, string>>): Promise<readonly string[]> {
    return this.#ask("connect", { fields });
  }

  /** Returns whether Home Assistant can connect to this port of 127.0.0.1. This tests that the driver blocks other ports. */
  canDial(port: number): Promise<boolean> {
    return this.#ask("can_dial", { port });
  }

  states(): Promise<States> {
    return this.#ask("states");
  }

  call(action: string, entities: readonly string[]): Promise<void> {
    return this.#ask("call", { action, entities });
  }

  listen(topics: readonly string[]): Promise<void> {
    return this.#ask("listen", { topics });
  }

  facts(): Promise<Facts> {
    return this.#ask("facts");
  }

  async #ask<Answer>(name: string, args: object = {}): Promise<Answer> {
    if (this.#child === undefined) throw new Error("Home Assistant has not been started");
    this.#lastId += 1;
    const id = this.#lastId;
    const ofThis = (line: string): Line | undefined => [parse(line)].find((one) => one.id === id);
    const answered = this.#child.waitForLine(ofThis, ANSWER_TIMEOUT_MS, `its answer to "${name}"`);
    this.#child.write(JSON.stringify({ id, name, args }));
    const { answer, error } = await answered;
    if (error !== undefined) throw new Error(`Home Assistant failed at "${name}": ${error}`);
    return answer as Answer;
  }
}
