/** Runs `docker` and `docker compose` (or the older docker-compose) as a user would. Each call has a timeout. */
import { execFile } from "node:child_process";
import { findProgram, repositoryRoot } from "../../lib/paths.ts";

const COMPOSE_FILE = "docker-compose.cluster.yml";
const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;
const COMMAND_TIMEOUT_MS = 60_000;

/** Runs a program in the repository's root, and resolves with its output. On failure or timeout, it rejects with the end of the output. */
export function run(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  timeoutMs: number,
): Promise<string> {
  const options = {
    cwd: repositoryRoot(),
    env: { ...process.env, ...env },
    timeout: timeoutMs,
    maxBuffer: OUTPUT_BYTES_MAX,
  };
  return new Promise((resolve, reject) => {
    execFile(program, args, options, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout.trim());
      const why = stderr.trim() === "" ? error.message : stderr.trim().split("\n").slice(-5).join("\n");
      // A campaign prints its seed and its findings to the standard output.
      reject(new Error(`${program} ${args.join(" ")}: ${why}`, { cause: new Error(stdout.trim()) }));
    });
  });
}

/** Returns a script for `node --eval` that fetches `url` and prints the expression `print`. In that expression, `answer` is the response. */
export function askScript(url: string, print: string, options: RequestInit = {}): string {
  const asked = `fetch(${JSON.stringify(url)}, ${JSON.stringify(options)})`;
  return `${asked}.then(async (answer) => console.log(${print}))`;
}

export class Engine {
  readonly #compose: readonly string[];
  readonly #env: Readonly<Record<string, string>>;
  readonly #containers = new Map<string, string>();

  private constructor(compose: readonly string[], env: Readonly<Record<string, string>>) {
    this.#compose = compose;
    this.#env = env;
  }

  /** Finds a working container engine. Throws if there is none. */
  static async find(project: string, env: Readonly<Record<string, string>>): Promise<Engine> {
    if (findProgram("docker") === null) throw new Error("there is no docker on this machine");
    await run("docker", ["version"], {}, COMMAND_TIMEOUT_MS);
    const rest = ["--project-name", project, "--file", COMPOSE_FILE];
    const plugin = await run("docker", ["compose", "version"], {}, COMMAND_TIMEOUT_MS).then(
      () => true,
      () => false,
    );
    if (plugin) return new Engine(["docker", "compose", ...rest], env);
    if (findProgram("docker-compose") === null) throw new Error("there is no docker compose on this machine");
    return new Engine(["docker-compose", ...rest], env);
  }

  /** Returns the names and versions of the container tools. */
  async describe(): Promise<string> {
    const version = await this.docker("version", "--format", "{{.Server.Version}}");
    const [program = "", ...args] = this.#compose.slice(0, -4);
    const compose = await run(program, [...args, "version", "--short"], {}, COMMAND_TIMEOUT_MS);
    return `engine ${version}, ${this.#compose.slice(0, -4).join(" ")} ${compose}`;
  }

  docker(...args: readonly string[]): Promise<string> {
    return run("docker", args, this.#env, COMMAND_TIMEOUT_MS);
  }

  compose(args: readonly string[], timeoutMs = COMMAND_TIMEOUT_MS): Promise<string> {
    const [program = "", ...rest] = this.#compose;
    return run(program, [...rest, ...args], this.#env, timeoutMs);
  }

  /** Returns the id of a service's container, even if it is stopped. The id stays the same until the project is taken down. */
  async containerOf(service: string): Promise<string> {
    const known = this.#containers.get(service);
    if (known !== undefined) return known;
    const id = await this.compose(["ps", "--quiet", "--all", service]).catch(() =>
      this.compose(["ps", "--quiet", service]),
    );
    if (id === "") throw new Error(`${service} has no container`);
    const [container = ""] = id.split("\n");
    this.#containers.set(service, container);
    return container;
  }

  /**
   * Returns a container's health (starting, healthy or unhealthy), or its state if it is not running. Podman runs
   * health checks from a system timer, and reports "starting" for ever without one. In that case this method runs the
   * check itself.
   */
  async health(container: string): Promise<string> {
    const format = "{{if .State.Running}}{{.State.Health.Status}}{{else}}{{.State.Status}}{{end}}";
    const health = await this.docker("inspect", "--format", format, container);
    if (health !== "starting") return health;
    const check: unknown = JSON.parse(
      await this.docker("inspect", "--format", "{{json .Config.Healthcheck.Test}}", container),
    );
    if (!Array.isArray(check) || check[0] !== "CMD") return health;
    return this.docker("exec", container, ...check.slice(1).map(String)).then(
      () => "healthy",
      () => health,
    );
  }

  /** Runs JavaScript inside a node's container, and resolves with its output. */
  evaluate(container: string, script: string): Promise<string> {
    return this.docker("exec", container, "node", "--eval", script);
  }
}
