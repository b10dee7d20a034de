/** `jangada import`: imports readings from files, or a mosquitto broker's configuration and data. */

import { type CliCommand, flagsOf, requireWith } from "../base/command.ts";
import { verbCommand } from "../base/verbs.ts";
import { influxOptions } from "./influx/options.ts";
import { importOptions, mosquittoOptions } from "./options.ts";
import { exportImported, listImported, removeImported } from "./readings/manage.ts";
import { csvOptions, READING_FLAGS } from "./readings/options.ts";

export const importCommand: CliCommand = verbCommand({
  name: "import",
  usage: "import csv|influx|json FILE... | mosquitto FILE | ls [FILTER] | export FILTER | rm FILTER",
  summary: "import readings from a file, or the settings and data of mosquitto",
  options: importOptions,
  advice: [
    [["timezone", "tz"], "did you mean --zone?"],
    [["delimiter", "sep"], "did you mean --separator?"],
    [["column", "columns"], "did you mean --field?"],
  ],
  // Each subcommand selects the node itself, because a dry run needs none.
  target: () => undefined,
  // The importers are loaded lazily, so that other commands start without them.
  verbs: {
    csv: {
      takes: ["FILE..."],
      flags: [...READING_FLAGS, ...flagsOf(csvOptions)],
      run: async (_, paths, given) => (await import("./csv/import-csv.ts")).importCsv(paths, given),
    },
    influx: {
      takes: ["FILE..."],
      flags: [...READING_FLAGS, ...flagsOf(influxOptions)],
      run: async (_, paths, given) => (await import("./influx/import-influx.ts")).importInflux(paths, given),
    },
    json: {
      takes: ["FILE..."],
      flags: READING_FLAGS,
      run: async (_, paths, given) => (await import("./json/import-json.ts")).importJson(paths, given),
    },
    mosquitto: {
      takes: ["FILE"],
      flags: ["dry-run", ...flagsOf(mosquittoOptions)],
      run: async (_, [path = ""], given) => (await import("./migrate.ts")).migrate(path, given),
    },
    ls: {
      takes: ["[FILTER]"],
      flags: ["json"],
      run: (_, [filter = "#"], given) => listImported(filter, given),
    },
    export: {
      takes: ["FILTER"],
      flags: ["json"],
      run: (_, [filter = ""], given) => exportImported(filter, given),
    },
    rm: {
      takes: ["FILTER"],
      flags: ["json", "yes"],
      run: (_, [filter = ""], given) => removeImported(filter, given),
    },
  },
  help: `import csv adds the readings in the files to the history of --topic. It detects how each is
written, and checks them all before it stores anything. FILE may be compressed with gzip, and - is
standard input. An import can be interrupted or repeated: it adds nothing twice.

import influx does the same for InfluxDB's line protocol. The measurement acts as a tag named
measurement, and the last of several values for the same field and time is imported.

import ls lists the topics that have imported readings, import export prints those readings as JSON
lines, and import json imports such lines, by default into the topics that they name. import rm
removes all imported readings of the matching topics, whose live messages stay.

import mosquitto reads mosquitto.conf, with its include_dir, and writes a settings file for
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
    requireWith(given, ["force-zone"], "zone");
  },
});
