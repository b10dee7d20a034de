/**
 * `jangada serve`: loads the configuration and runs a node. The code for both is imported lazily, so that
 * client commands start quickly.
 */

import { formatBytes } from "../../../common/format.ts";
import { chooseMemory, containerBytes } from "../../base/runtime/given-memory.ts";
import type { ConfigSources, ServeConfig } from "../../config/config.ts";
import { parseFlags } from "../../config/flags.ts";
import { settingsHelp } from "../../config/help.ts";
import { checkValue, path, toggle } from "../../config/kinds.ts";
import { readUpTo } from "../../config/paths.ts";
import { CONFIG_FILE, NAMED_SETTINGS, SETTINGS } from "../../config/settings.ts";
import { type CliCommand, type Options, optionsHelp, shapesOf } from "../base/command.ts";

export const settingOptions: Options = {
  [CONFIG_FILE.name]: { kind: path(CONFIG_FILE.placeholder), help: CONFIG_FILE.help },
  ...Object.fromEntries([...NAMED_SETTINGS].map(([name, { key }]) => [name, SETTINGS[key]])),
};

/**
 * The `--check` flag, which makes `jangada serve` test its startup and exit. Unlike other flags, it cannot be
 * set in an environment variable or the settings file. If it were left there, the node would exit at every
 * start.
 */
const checkOptions = {
  check: {
    kind: toggle(),
    heading: "Checking before startup",
    help: "report what startup would reject or delete, without starting or changing anything; this works while a node is running, and exits with 0 if the node would start",
  },
};
const options = { ...checkOptions, ...settingOptions };

export const serve: CliCommand = {
  name: "serve",
  usage: "serve [flags]",
  summary: "run a node; Ctrl-C or SIGTERM stops it",
  options,
  details:
    () => `Every flag can also be set as an environment variable or in the --config file: --mqtt-port is
JANGADA_MQTT_PORT, and mqtt-port in the file. A flag overrides a variable, and a variable overrides
the file.

${optionsHelp(checkOptions)}

${settingsHelp()}`,
  async run(argv) {
    const warnings: string[] = [];
    const check = parseFlags(argv, shapesOf(options)).flags.findLast(({ name }) => name === "check");
    const settings = argv.filter((word) => check === undefined || !/^--check(?:=|$)/.test(word));
    const config = await nodeConfig(settings, (warning) => warnings.push(warning));
    if (config === "help") {
      process.stdout.write(`${settingsHelp()}\n`);
      return 0;
    }
    if (check !== undefined && checkValue(checkOptions.check.kind, check.value, "flag --check"))
      return await (await import("./check-node.ts")).runStartupCheck(config, warnings);
    const { runNode } = await import("./run-node.ts");
    return await runNode(config, warnings);
  },
};

/**
 * Loads the configuration that `jangada serve` would use with `argv`, or returns "help" if help was
 * requested. Applies its `--memory` to this process. Throws `ConfigError` if it is invalid.
 */
export async function nodeConfig(
  argv: readonly string[],
  warn?: ConfigSources["warn"],
): Promise<ServeConfig | "help"> {
  const { loadConfig } = await import("../../config/config.ts");
  const { SETTINGS_FILE_BYTES_MAX } = await import("../../config/settings-file.ts");
  const readFile = (path: string): Buffer => readUpTo(path, SETTINGS_FILE_BYTES_MAX);
  const config = loadConfig({ argv, environment: process.env, readFile, warn });
  if (config === "help") return config;
  chooseMemory(config.memoryBytes);
  if ((config.memoryBytes ?? 0) > containerBytes())
    warn?.(
      `--memory has no effect: the machine or container has only ${formatBytes(containerBytes(), "compact")}`,
    );
  return config;
}
