/** Implements `--respond`, which publishes the output of a job's command as the reply to a request. */

import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import type { HeldJob } from "../../../clients/js/src/jobs/pulling.ts";
import { TopicMessage } from "../../../clients/js/src/messages/message.ts";
import { publishOne } from "../../../clients/js/src/publishing/publishing.ts";
import { ERROR_PROPERTY } from "../../../clients/js/src/publishing/requesting.ts";
import { ReplyTopics } from "../../../clients/js/src/subscribing/reply-topics.ts";
import { note, oneLine } from "../base/output.ts";
import { sendTo } from "../remote/api.ts";
import { topicPath } from "../remote/http.ts";
import { describeJob } from "./jobs.ts";

export class JobReplies {
  readonly #base: URL;
  readonly #allowed: readonly string[] | undefined;
  readonly #topics: ReplyTopics;

  constructor(base: URL, allowed: readonly string[] | undefined) {
    this.#base = base;
    this.#allowed = allowed;
    this.#topics = new ReplyTopics(sendTo(base));
  }

  /**
   * Returns why this worker must not reply to the job's MQTT response topic, or `null` if it may. The job's
   * publisher chooses that topic, but the reply is sent with the worker's permissions. Without this check, a
   * publisher could use the worker to write to a topic that is forbidden to the publisher.
   */
  async checkResponseTopic({ record }: HeldJob): Promise<string | null> {
    try {
      await this.#topics.of(new TopicMessage(record), this.#allowed ? { replyTopics: this.#allowed } : {});
      return null;
    } catch (failure) {
      if (!(failure instanceof JangadaError)) throw failure;
      return failure.code === "reply_topic_refused"
        ? `the caller wants its reply on ${JSON.stringify(record.responseTopic)}: if every caller may have that topic written, add it to --reply-topics`
        : failure.message;
    }
  }

  /**
   * Publishes the `output` of a job's command to the job's MQTT response topic. If that fails, publishes an
   * error message there instead. Resolves with whether `output` was published, and never rejects.
   */
  async send(job: HeldJob, output: Uint8Array): Promise<boolean> {
    if (await this.#publish(job, output, [])) return true;
    await this.fail(job, "the command has run, but its output could not be sent");
    return false;
  }

  fail(job: HeldJob, reason: string): Promise<boolean> {
    return this.#publish(job, reason, [[ERROR_PROPERTY, reason]]);
  }

  async #publish(
    job: HeldJob,
    payload: Uint8Array | string,
    userProperties: [string, string][],
  ): Promise<boolean> {
    const { responseTopic = "", correlationData } = new TopicMessage(job.record);
    try {
      const publish = await publishOne(payload, {
        userProperties,
        ...(correlationData && { correlationData }),
      });
      await sendTo(this.#base)({ ...publish, path: topicPath(responseTopic, "/messages") });
      return true;
    } catch (failure) {
      note(
        `${describeJob(job)}: the reply failed: ${oneLine(failure instanceof Error ? failure.message : String(failure))}`,
      );
      return false;
    }
  }
}
