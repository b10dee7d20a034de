/** `jangada import mosquitto`: moves a broker in. */

import { ConfigError } from "../../base/errors.js";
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
  summary: "import the settings, users, bridges and retained messages of mosquitto",
  options: importOptions,
  verbs,
  details: () => `The command reads mosquitto.conf, with its include_dir, and writes a settings file for
jangada serve --config.

If a node is running, the command also adds the users, the ACL and the bridges to it, and with
--from the retained messages. If you give --from and no node is running, it writes all of these into
the data directory.

Imported bridges stay paused while mosquitto runs. To start them, stop mosquitto and run the command
again without --from. It is safe to repeat the command: it adds nothing twice, and never overwrites
a settings file that you have edited.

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
