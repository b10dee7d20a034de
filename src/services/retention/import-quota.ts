/**
 * Limits the imports of users other than administrators, since all imported readings share one budget. Like
 * a budget, a limit rejects requests once it is reached, so the last accepted request may exceed it.
 */
import type { Scheduler } from "../../../common/scheduler.ts";
import { JangadaError } from "../../base/errors.ts";
import { GROWTH_QUOTA } from "../../base/limits/limits.ts";
import { candidatesFor } from "../../base/topic-names/filter-candidates.ts";
import { importedTopicOf } from "../../base/topic-names/imported-topic.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import { IMPORT_RULE, SET_IMPORT_BUDGET } from "../../state-machine/retention/import-budget.ts";
import type { RetentionSurvey } from "../../store/retention-store.ts";

interface ImportUsage {
  readonly machine: Machine;
  readonly scheduler: Scheduler;
  readonly sortedTopics: () => Promise<readonly Topic[]>;
  /** Measures the given topics on disk. The result is empty if the store cannot do that now. */
  readonly survey: (topicIds: readonly number[]) => Promise<readonly RetentionSurvey[]>;
}

const RESERVED = `the rest of the budget for imported readings is reserved for administrators, who can raise it with ${SET_IMPORT_BUDGET}`;
const UNMEASURED = "the imported readings cannot be measured while messages are being restored: retry";

/**
 * Rejects with `retention_full` if the import budget is nearly full, or if the topic has a budget and the
 * readings imported under that budget's rule are already as large as it.
 */
export async function assertImportQuota(usage: ImportUsage, name: string): Promise<void> {
  const { retention, topics } = usage.machine;
  const { bytes = IMPORT_RULE.bytes } = retention.get(IMPORT_RULE.filter) ?? {};
  const { usedBytes = 0 } = retention.uses().find(({ filter }) => filter === IMPORT_RULE.filter) ?? {};
  if (usedBytes >= GROWTH_QUOTA.ofRest * bytes) throw new JangadaError("retention_full", RESERVED);

  const rules = retention.current;
  const [rule] = rules.matching(name);
  if (rule?.bytes === undefined) return;
  const topicIds: number[] = [];
  await usage.scheduler.each(candidatesFor(rule.filter, await usage.sortedTopics(), topics), (topic) => {
    const companion = topics.byName(importedTopicOf(topic.name));
    if (companion !== undefined && rules.of(topic) === rule) topicIds.push(companion.id);
  });
  if (topicIds.length === 0) return;
  const [survey] = await usage.survey(topicIds);
  if (survey === undefined) throw new JangadaError("not_ready", UNMEASURED);
  if ((survey.rules.get(IMPORT_RULE.filter)?.diskBytes ?? 0) < rule.bytes) return;
  throw new JangadaError(
    "retention_full",
    `the readings imported under ${rule.filter} have reached its budget of ${rule.bytes} bytes: ask an administrator to raise it with \`jangada retention set\`, or to run the import`,
  );
}
