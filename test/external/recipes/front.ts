/** Runs a proxy with its recipe from docs/recipes, changing only the addresses, ports and paths. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, freePort, waitUntil } from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import type { ProxyKind } from "./proxies.ts";
import { type Ports, placed } from "./recipe-text.ts";

const PATIENCE_MS = 30_000;
/** How long to wait for Traefik to load its routes and stop responding with 404. A mock node's own 404 would never stop. */
const ROUTES_MS = 3_000;

/** The error for a proxy that is not installed. */
export class NotInstalled extends Error {
  /** Whether Debian has a package for the proxy. */
  readonly isInDebian: boolean;

  constructor({ program, debian }: ProxyKind) {
    const how = debian === null ? "Debian has no package of it" : `apt-get install ${debian}`;
    super(`${program} is not installed here: ${how}`);
    this.isInDebian = debian !== null;
  }
}

export interface FrontOptions {
  readonly nodes: Ports["nodes"];
  /** The folder for the proxy's configuration, logs and other files. */
  readonly directory: string;
  /** Further changes to the recipe. */
  readonly edit?: (recipe: string) => string;
}

export class Front {
  readonly #ports: Ports;
  readonly #child: Child;
  readonly #signal: NodeJS.Signals;

  private constructor(ports: Ports, child: Child, signal: NodeJS.Signals) {
    this.#ports = ports;
    this.#child = child;
    this.#signal = signal;
  }

  /** Starts the proxy, and waits until it listens. */
  static async start(proxy: ProxyKind, { nodes, directory, edit }: FrontOptions): Promise<Front> {
    const found = findProgram(proxy.program);
    if (found === null) throw new NotInstalled(proxy);
    const ports = { front: await freePort(), mqtt: await freePort(), nodes };
    mkdirSync(directory, { recursive: true });
    for (const file of proxy.files) {
      const original = readText(`docs/recipes/${file}`);
      const recipe = placed(edit?.(original) ?? original, ports).replace("docs/recipes", directory);
      // Turn off Caddy's admin API, whose fixed port may be in use.
      const head = proxy.program === "caddy" ? "{\n\tadmin off\n}\n" : "";
      writeFileSync(join(directory, file), head + recipe);
    }
    const { args, env = {}, endsOthers = false } = proxy.command(directory);
    const child = await Child.start(found, args, { env });
    const front = new Front(ports, child, endsOthers ? "SIGTERM" : "SIGKILL");
    const isThere = async (): Promise<boolean> =>
      child.ended || (await accepts(ports.front)) || (await accepts(ports.mqtt));
    const hasRoutes = (): Promise<boolean> =>
      fetch(`http://${front.address}/readyz`, {
        method: "HEAD",
        signal: AbortSignal.timeout(ROUTES_MS),
      }).then(
        ({ status }) => status !== 404,
        () => false,
      );
    if ((await waitUntil(isThere, PATIENCE_MS)) && !child.ended) {
      if (proxy.program === "traefik") await waitUntil(hasRoutes, ROUTES_MS);
      return front;
    }
    await front.stop();
    throw new Error(`${proxy.program} does not listen; is ${proxy.debian} installed?\n${child.tail}`);
  }

  /** The proxy's HTTP address, as `host:port`. */
  get address(): string {
    return `127.0.0.1:${this.#ports.front}`;
  }

  /** The proxy's MQTT address, if its recipe has one. */
  get mqttAddress(): string {
    return `127.0.0.1:${this.#ports.mqtt}`;
  }

  async stop(): Promise<void> {
    await this.#child.stop(this.#signal);
  }
}
