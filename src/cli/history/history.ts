/** `jangada history`: prints stored messages and exits. */

import { historyRecords } from "../../../clients/js/src/history/history.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { printable, text, toggle } from "../../config/kinds.ts";
import { type CliCommand, optionsHelp, readArguments, refuseTogether } from "../base/command.ts";
import { print } from "../base/output.ts";
import { checkCount } from "../base/verbs.ts";
import { call, sendTo } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { noteGap } from "../sub/stream.ts";
import { LETTERS_WITH_PUBLISHER, lettersHelp, linesAs, showsPublisher } from "../sub/sub-lines.ts";
import { rangeFlags } from "./range-flags.ts";

const options = {
  ...rangeFlags,
  after: { kind: printable("EVENT-ID"), help: "only the messages after this event id" },
  format: {
    kind: text("payload|json|TEXT"),
    help: "print each message's payload (the default), its JSON record, or a template with the placeholders below",
  },
  json: { kind: toggle(), help: "the same as --format json" },
  publisher: {
    kind: toggle(),
    help: "also print who published each message, which needs the permission publisher (default: on for an administrator's payloads in a terminal)",
  },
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

${lettersHelp(LETTERS_WITH_PUBLISHER)}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, [
      [["until", "to", "end"], "did you mean --before?"],
      [["n", "tail", "limit", "count"], "did you mean --last?"],
    ]);
    checkCount("history", takes, filters);
    refuseTogether(given, ["since", "last"], "after");
    refuseTogether(given, ["json"], "format");
    const format = given.format ?? (given.json ? "json" : "payload");
    const { isTTY } = process.stdout;
    const needsPublisher = given.publisher === true || showsPublisher(format);
    const lineOf = linesAs(format, isTTY || needsPublisher, LETTERS_WITH_PUBLISHER);
    const base = await selectNode(given);
    // Output that a program may read has the publisher only on request.
    const isForPerson = isTTY && format === "payload" && given.publisher === undefined;
    const asksPublisher = needsPublisher || (isForPerson && (await isAdministrator(base)));
    const records = historyRecords(
      (path, query) => sendTo(base)({ method: "GET", path, query }),
      filters.length === 1 ? String(filters[0]) : filters,
      { ...given, publisher: asksPublisher, onGap: noteGap },
    );
    for await (const record of records) await print(lineOf(record));
    return 0;
  },
};

/** Returns whether the command runs as an administrator of a node that has users. */
async function isAdministrator(base: URL): Promise<boolean> {
  // Ignore a failure. The request for the messages reports it.
  const identity = await call<Wire.Identity>(base, "GET login", {}).catch(() => null);
  return identity?.admin === true && !identity.open;
}
