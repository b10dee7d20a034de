/** Injects faults into containers, and heals them. */
import { askScript, type Engine } from "./engine.ts";

const SERVICES = ["node1", "node2", "node3"] as const;
const CUT_MS = 5_000;

/** The node that a fault targets. */
export interface Victim {
  readonly service: string;
  readonly container: string;
}

export type Role = "leader" | "follower";

/** Injects the fault and returns the function that heals it. */
export type Fault = (victim: Victim) => Promise<() => Promise<void>>;

interface View {
  readonly nodeId: string;
  readonly leaderId: string | null;
}

function delayUntil(atMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.max(0, atMs - performance.now())));
}

/** Returns a script that queries a node from inside its container. It prints the expression `print`, in which `said` is the JSON response. */
function askNode(path: string, print: string): string {
  return askScript(`http://127.0.0.1:8080${path}`, `((said) => ${print})(await answer.json())`);
}

export class Faults {
  readonly #engine: Engine;
  readonly #project: string;
  /** The time at which each container was reconnected to the network, by container id. */
  readonly #backAtMs = new Map<string, number>();

  constructor(engine: Engine, project: string) {
    this.#engine = engine;
    this.#project = project;
  }

  async allHealthy(): Promise<boolean> {
    const states = await Promise.all(SERVICES.map((service) => this.#health(service)));
    return states.every((state) => state === "healthy");
  }

  /** All faults, each with its name. */
  get all(): readonly (readonly [string, Fault])[] {
    return [
      ["docker kill", (victim) => this.#kill(victim)],
      ["docker stop", (victim) => this.#stop(victim)],
      ["docker network disconnect", (victim) => this.#disconnect(victim)],
      ["docker pause", (victim) => this.#pause(victim)],
    ];
  }

  /** Returns a node that currently has this role. */
  async choose(role: Role): Promise<Victim> {
    for (const service of SERVICES) {
      const container = await this.#engine.containerOf(service);
      const script = askNode("/cluster?consistency=local", "JSON.stringify(said)");
      const { nodeId, leaderId } = JSON.parse(await this.#engine.evaluate(container, script)) as View;
      if ((nodeId === leaderId) === (role === "leader")) return { service, container };
    }
    throw new Error(`there is no ${role}`);
  }

  /** Counts the event streams at this node. It skips streams from before a network cut, which are dead but still look open to the node. */
  async streamsOn({ container }: Victim): Promise<number> {
    const sinceMs = this.#backAtMs.get(container) ?? 0;
    const count = `said.clients.filter(({ edge, connectedAt }) => edge === "sse" && connectedAt > ${sinceMs}).length`;
    return Number(await this.#engine.evaluate(container, askNode("/clients", count)));
  }

  /** Pauses two of the three nodes, so that nothing can be committed until they resume. */
  async pauseMajority(): Promise<() => Promise<void>> {
    // Choose both nodes before pausing either, because a paused node cannot be queried and a pause may change the leader.
    const victims = [await this.choose("leader"), await this.choose("follower")];
    const undo = await Promise.all(victims.map((victim) => this.#pause(victim)));
    return async () => {
      await Promise.all(undo.map((resume) => resume()));
    };
  }

  async restartBalancer(): Promise<() => Promise<void>> {
    await this.#engine.docker("restart", "--time", "1", await this.#engine.containerOf("balancer"));
    return async () => undefined;
  }

  /** Returns the number of a topic's messages that each node has stored locally. */
  async messageCounts(topic: string): Promise<readonly (readonly [string, string])[]> {
    const script = askNode(`/topics/${encodeURIComponent(topic)}?consistency=local`, "said.messages");
    return await Promise.all(
      SERVICES.map(async (service) => {
        const container = await this.#engine.containerOf(service);
        return [service, await this.#engine.evaluate(container, script)] as const;
      }),
    );
  }

  async #health(service: string): Promise<string> {
    try {
      return await this.#engine.health(await this.#engine.containerOf(service));
    } catch {
      return "gone";
    }
  }

  async #kill({ container }: Victim): Promise<() => Promise<void>> {
    await this.#engine.docker("kill", container);
    return async () => {
      await this.#engine.docker("start", container);
    };
  }

  /** Stops a container with SIGTERM. The exit code shows whether the node had to be killed instead. */
  async #stop({ container }: Victim): Promise<() => Promise<void>> {
    await this.#engine.docker("stop", "--time", "15", container);
    const code = await this.#engine.docker("inspect", "--format", "{{.State.ExitCode}}", container);
    return async () => {
      await this.#engine.docker("start", container);
      if (code !== "0") throw new Error(`a stopped node ended with ${code}`);
    };
  }

  async #disconnect({ service, container }: Victim): Promise<() => Promise<void>> {
    const network = `${this.#project}_default`;
    await this.#engine.docker("network", "disconnect", network, container);
    const until = performance.now() + CUT_MS;
    return async () => {
      await delayUntil(until);
      this.#backAtMs.set(container, Date.now());
      await this.#engine.docker("network", "connect", "--alias", service, network, container);
    };
  }

  async #pause({ container }: Victim): Promise<() => Promise<void>> {
    await this.#engine.docker("pause", container);
    const until = performance.now() + CUT_MS;
    return async () => {
      await delayUntil(until);
      await this.#engine.docker("unpause", container);
    };
  }
}
