/** `jangada import ls`, `export` and `rm`, which act on readings that have been imported. */
import { Imports } from "../../../../clients/js/src/administration/imports.ts";
import { formatBytes, formatCount } from "../../../../common/format.ts";
import { removalsText } from "../../../base/texts/removals.ts";
import { isWildcard } from "../../../base/topic-names/topic-name.ts";
import { deferOutputErrors, note, print, report } from "../../base/output.ts";
import { sendTo } from "../../remote/api.ts";
import { type Consent, confirmLoss, countRemovals } from "../../remote/confirmation.ts";
import { selectNode } from "../../remote/select-node.ts";
import type { ReadingOptions } from "./options.ts";

async function importsOf(given: ReadingOptions): Promise<Imports> {
  return new Imports(sendTo(await selectNode(given)));
}

export async function listImported(filter: string, given: ReadingOptions): Promise<void> {
  for await (const row of (await importsOf(given)).list(filter))
    await report(given, row, [[row.topic, formatCount(row.readings, "reading"), formatBytes(row.bytes)]]);
}

export async function exportImported(filter: string, given: ReadingOptions): Promise<void> {
  const imports = await importsOf(given);
  let isEmpty = true;
  for await (const { topic } of imports.list(filter)) {
    isEmpty = false;
    for await (const { time, value } of imports.read(topic))
      await print(`${JSON.stringify({ topic, time: new Date(time), value })}\n`);
  }
  if (isEmpty) noteNoMatch(filter);
}

export async function removeImported(filter: string, given: ReadingOptions & Consent): Promise<void> {
  const base = await selectNode(given);
  const imports = new Imports(sendTo(base));
  const topics = isWildcard(filter) ? await confirmedTopics(base, imports, filter, given) : [filter];
  deferOutputErrors();
  for (const topic of topics) {
    await imports.delete(topic);
    await report(given, { topic }, [`removed the imported readings of ${topic}`]);
  }
}

/** Returns the matching topics that have imported readings. Throws unless their removal is confirmed. */
async function confirmedTopics(
  base: URL,
  imports: Imports,
  filter: string,
  { yes }: Consent,
): Promise<string[]> {
  const topics: string[] = [];
  for await (const { topic } of imports.list(filter)) topics.push(topic);
  if (topics.length === 0) noteNoMatch(filter);
  else if (yes !== true) {
    const removes = await countRemovals(base, { imported: filter });
    await confirmLoss(`${removalsText(removes)} of ${formatCount(topics.length, "topic")}`);
  }
  return topics;
}

function noteNoMatch(filter: string): void {
  note(`no topic that matches ${filter} has imported readings`);
}
