/** Containers that stand for the machines of one test, and are gone after it. */
import { randomBytes } from "node:crypto";
import { askScript, run } from "../../../load/campaigns/compose/engine.js";
import { commandsOf } from "../../integration/docs/doc-commands.js";
import { readText } from "../../tidy/source.js";

/** An image is built in it, with what it takes from the network. */
const COMMAND_MS_MAX = 900_000;

/** Gives what it printed; rejects with its last words, also where no engine answers. */
export function docker(...args: readonly string[]): Promise<string> {
  return run("docker", args, {}, COMMAND_MS_MAX);
}

/** `BASE_IMAGE`, where somebody has set it, as for every image of this repository. */
export function baseImage(): readonly string[] {
  const base = process.env["BASE_IMAGE"];
  return base ? ["--build-arg", `BASE_IMAGE=${base}`] : [];
}

/** Names nobody else has: for images, containers, networks and volumes. */
export function uniqueName(): string {
  return `jangada-test-${randomBytes(4).toString("hex")}`;
}

/** In order; what is not there is no failure. */
export async function clear(...commands: readonly (readonly string[])[]): Promise<void> {
  for (const command of commands) await docker(...command).catch(() => undefined);
}

/** The commands of "Health checks and Prometheus metrics" in docs/monitoring.md for one place that a node runs in, by the program that they begin with. */
export function watching(program: string): readonly string[] {
  const commands = commandsOf(readText("docs/monitoring.md"), "Health checks and Prometheus metrics");
  return commands.filter((command) => command.startsWith(`${program} `));
}

/** Whether what `askForAll` prints for `/readyz` says that the node serves; it does not while nobody answers. */
export function isServing(said: Promise<string>): Promise<boolean> {
  return said.then(
    (text) => text.startsWith("200"),
    () => false,
  );
}

/** JavaScript for `node --eval` inside a container: prints the status and the body of an answer. */
export function askForAll(url: string, options?: RequestInit): string {
  return askScript(url, "answer.status, await answer.text()", options);
}
