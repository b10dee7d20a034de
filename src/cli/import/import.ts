/** `jangada import mosquitto`: moves a broker in. */

import { ConfigError } from "../../errors.js";
import { type CliCommand, optionsHelp, readArguments } from "../base/command.js";
import { askedVerb, type Verbs } from "../base/verbs.js";
import { type ImportOptions, importOptions } from "./options.js";

/** The verb's target takes the exit code. */
const verbs: Verbs<ImportOptions, { code: number }> = {
  command: "import",
  words: new Map([["mosquitto", { takes: ["FILE"], run: fromMosquitto }]]),
  onlyWith: {},
};

export const importCommand: CliCommand = {
  name: "import",
  usage: "import mosquitto FILE",
  summary: "take over the settings, users, bridges and retained messages of a mosquitto",
  options: importOptions,
  verbs,
  details:
    () => `Reads mosquitto.conf with its include_dir, and writes a settings file for jangada serve --config.
A running node also gets the users, the ACL and the bridges, and with --from the retained messages.
With --from and no running node, all these go into the data directory.
Bridges stay paused while mosquitto runs; the same command without --from starts them.
A second run changes nothing, and a settings file that you have changed is never overwritten.

${optionsHelp(importOptions)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, importOptions);
    const { verb, args } = askedVerb(verbs, positionals, given);
    const outcome = { code: 0 };
    await verb.run(outcome, args, given);
    return outcome.code;
  },
};

async function fromMosquitto(
  outcome: { code: number },
  [path = ""]: readonly string[],
  given: ImportOptions,
): Promise<void> {
  const stray = Object.keys(given).find((flag) => flag.startsWith("from-") && given.from === undefined);
  if (stray !== undefined) throw new ConfigError(`flag --${stray}: only with --from`);
  // Loaded only here, so that other commands start without it.
  const { moveIn } = await import("./move.js");
  outcome.code = await moveIn(path, given);
}
