/** Helpers for tests that run nodes in containers. */
import { randomBytes } from "node:crypto";
import { askScript, run } from "../../../load/campaigns/compose/engine.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";

/** The timeout of a Docker command. It must be long enough to build an image, including its downloads. */
const COMMAND_MS_MAX = 900_000;

/** Resolves with Docker's output. Rejects with the end of its error output, also if no engine is running. */
export function docker(...args: readonly string[]): Promise<string> {
  return run("docker", args, {}, COMMAND_MS_MAX);
}

/** Returns the build argument for `BASE_IMAGE`, if that variable is set. */
export function baseImage(): readonly string[] {
  const base = process.env["BASE_IMAGE"];
  return base ? ["--build-arg", `BASE_IMAGE=${base}`] : [];
}

/** Returns a random name for an image, container, network or volume. */
export function uniqueName(): string {
  return `jangada-test-${randomBytes(4).toString("hex")}`;
}

/** Runs cleanup commands in order, and ignores their failures. */
export async function clear(...commands: readonly (readonly string[])[]): Promise<void> {
  for (const command of commands) await docker(...command).catch(() => undefined);
}

/** Returns the commands of "Health checks and Prometheus metrics" in docs/operations/monitoring.md that start with `program`. */
export function watching(program: string): readonly string[] {
  const commands = commandsOf(
    readText("docs/operations/monitoring.md"),
    "Health checks and Prometheus metrics",
  );
  return commands.filter((command) => command.startsWith(`${program} `));
}

/** Whether a node is ready. `said` is its printed response to `/readyz`, which starts with the status. A failure means not ready. */
export function isServing(said: Promise<string>): Promise<boolean> {
  return said.then(
    (text) => text.startsWith("200"),
    () => false,
  );
}

/** Returns JavaScript for `node --eval` in a container, which prints a response's status and body. */
export function askForAll(url: string, options?: RequestInit): string {
  return askScript(url, "answer.status, await answer.text()", options);
}
