/** Lists all of the CLI's commands. Those that are not client commands are loaded only when they are needed. */

import { ConfigError } from "../base/errors.ts";
import { suggestion } from "../config/nearest.ts";
import type { CliCommand } from "./base/command.ts";
import { CLIENT_COMMANDS } from "./client-commands.ts";

const LOADERS: ReadonlyMap<string, () => Promise<CliCommand>> = new Map([
  ...CLIENT_COMMANDS.map((command) => [command.name, async () => command] as const),
  ...Object.entries({
    serve: async () => (await import("./serve/serve.ts")).serve,
    backup: async () => (await import("./backup/commands.ts")).backup,
    restore: async () => (await import("./backup/commands.ts")).restore,
    recover: async () => (await import("./backup/commands.ts")).recover,
    import: async () => (await import("./import/import.ts")).importCommand,
    certs: async () => (await import("./certs/certs.ts")).certs,
    chat: async () => (await import("./chat/chat.ts")).chat,
    doctor: async () => (await import("./doctor/doctor.ts")).doctor,
    completion: async () =>
      (await import("./completion/completion.ts")).completionOf({ names: COMMAND_NAMES, load: loadCommand }),
  }),
]);

/** The names of all commands, in the order in which the help lists them. */
export const COMMAND_NAMES: readonly string[] = [
  "serve",
  "pub",
  "sub",
  "request",
  "history",
  "series",
  "topics",
  "retention",
  "schema",
  "alarm",
  "consumer",
  "delayed",
  "clients",
  "sessions",
  "share",
  "trace",
  "presence",
  "cluster",
  "backup",
  "restore",
  "recover",
  "damage",
  "user",
  "grant",
  "revoke",
  "deny",
  "issuer",
  "token",
  "ticket",
  "access",
  "import",
  "certs",
  "top",
  "chat",
  "bench",
  "doctor",
  "completion",
];

/** Loads the command named `word`. Rejects with a `ConfigError` that has a suggestion if there is none. */
export async function loadCommand(word: string): Promise<CliCommand> {
  const load = LOADERS.get(word);
  if (load !== undefined) return await load();
  const names = [...COMMAND_NAMES, "help", "version", "topics ls", "sessions ls", "cluster status"];
  const advice = word === "stop" ? "; Ctrl-C or SIGTERM stops a node" : suggestion(word, names);
  throw new ConfigError(`unknown command ${JSON.stringify(word)}${advice} (jangada --help lists them)`);
}

/** Loads all commands, in the order of the help. They load one by one, to stay within a low limit on open files. */
export async function loadCommands(): Promise<readonly CliCommand[]> {
  const commands: CliCommand[] = [];
  for (const name of COMMAND_NAMES) commands.push(await loadCommand(name));
  return commands;
}
