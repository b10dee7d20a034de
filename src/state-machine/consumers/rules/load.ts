/**
 * Loads consumers from state records. They are registered only after their jobs and the access rules have
 * been read.
 */
import type { Loader, Loading } from "../../feature.ts";
import { COSTS } from "../../footprint.ts";
import { corruptStateError } from "../../records/records.ts";
import type { State } from "../../state.ts";
import { decodeConsumer, decodeJobPage, JOB_PAGE_PREFIX, loadJobs } from "../consumer-records.ts";
import type { ConsumerState } from "../consumer-state.ts";
import type { JobState } from "../job-table.ts";

export function consumerLoader(state: State, loading: Loading): Loader {
  const consumers: ConsumerState[] = [];
  const jobsByConsumer = new Map<number, JobState[]>();
  return {
    take(record) {
      if (record.key.startsWith("c/")) {
        const consumer = decodeConsumer(record, (made) => state.consumers.create(made));
        consumers.push(consumer);
        loading.waits(COSTS.consumer + COSTS.job * consumer.size);
      } else if (record.key.startsWith(JOB_PAGE_PREFIX)) {
        const { consumer, jobs } = decodeJobPage(record);
        const known = jobsByConsumer.get(consumer);
        if (known === undefined) jobsByConsumer.set(consumer, jobs);
        else known.push(...jobs);
        loading.waits(COSTS.job * jobs.length);
      } else return false;
      return true;
    },
    finish: () => loadConsumers(state, consumers, jobsByConsumer),
  };
}

function loadConsumers(state: State, consumers: ConsumerState[], jobs: Map<number, JobState[]>): void {
  for (const consumer of consumers.sort((a, b) => a.number - b.number)) {
    if (consumer.revision >= state.nextSource || consumer.newest > state.head)
      throw corruptStateError(`consumer ${consumer.number} is newer than the state`);
    if (state.consumers.byName(consumer.name) !== undefined)
      throw corruptStateError(`two consumers of one name, ${consumer.number} among them`);
    if (consumer.table.changedPages !== null) {
      loadJobs(consumer, jobs.get(consumer.number)?.sort((a, b) => a.number - b.number) ?? []);
      jobs.delete(consumer.number);
    }
    consumer.refreshPermissions(state.access);
    state.consumers.load(consumer);
  }
  if (jobs.size > 0) throw corruptStateError("jobs without a consumer");
}
