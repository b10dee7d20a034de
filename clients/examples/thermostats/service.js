/**
 * The back end: the offline alarm and the nightly report. It keeps no state, so it can restart or run in
 * several copies.
 */
import { thermostatOf, topicOf } from "./model.js";

/** @typedef {import("jangada").Jangada} Jangada */
/** @typedef {import("jangada").Job} Job */

export const NIGHTLY = "jobs/nightly";

/**
 * Creates the service's alarm rule, consumer and schedule, which is idempotent. Then starts the report worker,
 * which runs until the client closes.
 * @param {Jangada} jangada An administrator's client.
 * @param {{ alarmAfter?: string }} options
 */
export async function startService(jangada, { alarmAfter = "10s" } = {}) {
  await jangada.alarms.set("offline", {
    filter: topicOf("+/+", "status"),
    when: "= offline",
    for: alarmAfter,
  });
  await jangada.consumers.set("nightly", { filters: [NIGHTLY] });
  await jangada.publish(NIGHTLY, "", { cron: "0 3 * * *", zone: "Europe/Lisbon", key: "nightly" });
  void work(jangada);
}

/** @param {Jangada} jangada */
async function work(jangada) {
  for await (const job of jangada.consume("nightly"))
    await writeReports(jangada, job).catch((reason) => job.retry({ reason }));
}

/**
 * Publishes each thermostat's temperature range over the last 24 hours, and acknowledges the job.
 * @param {Jangada} jangada
 * @param {Job} job
 */
async function writeReports(jangada, job) {
  for await (const { topic } of jangada.retainedMessages(topicOf("+/+", "reading"))) {
    const { points } = await jangada.series(topic, { field: "celsius", since: "24h", step: "1h" });
    const min = Math.min(...points.map((hour) => hour.min));
    const max = Math.max(...points.map((hour) => hour.max));
    // Publish the day's temperature range as a retained message. If the thermostat sent no readings, publish
    // an empty payload instead, which deletes the previous day's range.
    await job.publish(topicOf(thermostatOf(topic), "report"), points.length > 0 ? { min, max } : "", {
      retain: true,
    });
  }
  await job.done();
}
