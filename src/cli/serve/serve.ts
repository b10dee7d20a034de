/** `jangada serve`: reads the configuration; its reader and the node are loaded only then, so that the client commands start quickly. */

import type { ConfigSources, ServeConfig } from "../../config/config.js";
import { settingsHelp } from "../../config/help.js";
import { path } from "../../config/kinds.js";
import { readUpTo } from "../../config/paths.js";
import { CONFIG_FILE, NAMED_SETTINGS, SETTINGS } from "../../config/settings.js";
import type { CliCommand, Options } from "../base/command.js";

const options: Options = {
  [CONFIG_FILE.name]: { kind: path(CONFIG_FILE.placeholder), help: CONFIG_FILE.help },
  ...Object.fromEntries([...NAMED_SETTINGS].map(([name, { key }]) => [name, SETTINGS[key]])),
};

export const serve: CliCommand = {
  name: "serve",
  usage: "serve [flags]",
  summary: "run a node; Ctrl-C or SIGTERM stops it",
  options,
  details:
    () => `Every flag can also be set as an environment variable or in the file of --config: --mqtt-port is
JANGADA_MQTT_PORT, and mqtt-port in the file. A flag overrides a variable, and a variable overrides
the file.

${settingsHelp()}`,
  async run(argv) {
    const warnings: string[] = [];
    const config = await nodeConfig(argv, (warning) => warnings.push(warning));
    if (config === "help") {
      process.stdout.write(`${settingsHelp()}\n`);
      return 0;
    }
    const { runNode } = await import("./run-node.js");
    return await runNode(config, warnings);
  },
};

/** The configuration that `jangada serve` would have, or `help` when that is asked for. Throws `ConfigError`. */
export async function nodeConfig(
  argv: readonly string[],
  warn?: ConfigSources["warn"],
): Promise<ServeConfig | "help"> {
  const { loadConfig } = await import("../../config/config.js");
  const { SETTINGS_FILE_BYTES_MAX } = await import("../../config/settings-file.js");
  const readFile = (path: string): Buffer => readUpTo(path, SETTINGS_FILE_BYTES_MAX);
  return loadConfig({ argv, environment: process.env, readFile, warn });
}
