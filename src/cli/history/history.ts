/** `jangada history`: prints stored messages and exits. */

import { hasCode } from "../../../clients/js/src/errors.js";
import { historyRecords } from "../../../clients/js/src/history.js";
import { printable, text, toggle } from "../../config/kinds.js";
import { type CliCommand, optionsHelp, readArguments, refuseTogether } from "../base/command.js";
import { print } from "../base/output.js";
import { checkCount } from "../base/verbs.js";
import { sendTo } from "../remote/api.js";
import { missingFeature } from "../remote/http-failure.js";
import { nodeOptions, selectNode } from "../remote/select-node.js";
import { noteGap } from "../sub/stream.js";
import { LETTERS_HELP, linesAs } from "../sub/sub-lines.js";
import { rangeFlags } from "./range-flags.js";

const options = {
  ...rangeFlags,
  after: { kind: printable("EVENT-ID"), help: "only the messages after this event id" },
  format: {
    kind: text("payload|json|TEXT"),
    help: "print each message's payload (the default), its JSON record, or a template with the placeholders below",
  },
  json: { kind: toggle(), help: "the same as --format json" },
  ...nodeOptions,
};

const takes: readonly string[] = ["FILTER..."];

export const history: CliCommand = {
  name: "history",
  usage: "history FILTER... [flags]",
  summary: "print stored messages, oldest first",
  options,
  takes,
  details:
    () => `Unlike sub, the command exits after printing the stored messages. To page backwards, give --last N,
and then add --before with the event id of the first message that was printed.

${optionsHelp(options)}

${LETTERS_HELP}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, [
      [["until", "to", "end"], "did you mean --before?"],
      [["n", "tail", "limit", "count"], "did you mean --last?"],
    ]);
    checkCount("history", takes, filters);
    refuseTogether(given, ["since", "last"], "after");
    refuseTogether(given, ["json"], "format");
    const lineOf = linesAs(given.format ?? (given.json ? "json" : "payload"), process.stdout.isTTY);
    const base = await selectNode(given);
    const records = historyRecords(
      (path, query) => sendTo(base)({ method: "GET", path, query }),
      filters.length === 1 ? String(filters[0]) : filters,
      { ...given, onGap: noteGap },
    );
    try {
      for await (const record of records) await print(lineOf(record));
    } catch (failure) {
      throw hasCode(failure, "not_found") ? missingFeature(base, "history") : failure;
    }
    return 0;
  },
};
