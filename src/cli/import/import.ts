/** `jangada import mosquitto`: migrates a mosquitto broker's configuration and data to Jangada. */

import { type CliCommand, requireWith } from "../base/command.js";
import { verbCommand } from "../base/verbs.js";
import { importOptions } from "./options.js";

export const importCommand: CliCommand = verbCommand({
  name: "import",
  usage: "import mosquitto FILE",
  summary: "import the settings, users, bridges and retained messages of mosquitto",
  options: importOptions,
  // Import the implementation lazily, so that other commands start without loading it.
  target: () => import("./migrate.js"),
  verbs: {
    mosquitto: { takes: ["FILE"], run: ({ migrate }, [path = ""], given) => migrate(path, given) },
  },
  help: `The command reads mosquitto.conf, with its include_dir, and writes a settings file for
jangada serve --config.

If a node is running, the command also adds the users, the ACL and the bridges to it, and with
--from the retained messages. If you set --from and no node is running, it writes all of these into
the data directory.

Imported bridges stay paused while mosquitto runs. To start them, stop mosquitto and run the command
again without --from. It is safe to repeat the command: it adds nothing twice, and never overwrites
a settings file that you have edited.`,
  check(_verb, _args, given) {
    const flags = Object.keys(given).filter((flag) => flag.startsWith("from-"));
    requireWith(given, flags, "from");
  },
});
