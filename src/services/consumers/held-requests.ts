/** Finds out whether a request is among the jobs that a worker's consumers have leased. */
import type { Identity } from "../../base/access/model.ts";
import { type ConsumerJob, mayPull } from "../../state-machine/consumers/consumer-view.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import { originalAt, readJobs } from "../queues/reading.ts";
import type { RequestHolders } from "../requests/replies.ts";
import type { ConsumerParts } from "./parts.ts";

interface JobTopics {
  readonly topic: string;
  /** The Response Topic, or "" if the message has none or is no longer stored. */
  readonly responseTopic: string;
}

export class HeldRequests implements RequestHolders {
  readonly #parts: ConsumerParts;
  /** A job does not record its Response Topic, so its message is read, but only once. */
  readonly #known = new WeakMap<ConsumerJob, JobTopics>();

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
  }

  async holdsRequest(
    identity: Identity,
    responseTopic: string,
    catchUp: () => Promise<void>,
  ): Promise<boolean> {
    const leased = this.#leasedTo(identity);
    if (leased.length === 0) return false;
    if (await this.#includes(leased.flat(), identity, responseTopic)) return true;
    await catchUp();
    return this.#includes(this.#leasedTo(identity).flat(), identity, responseTopic);
  }

  /** Returns the leased jobs of each consumer from which the client may pull. A lease does not name its worker. */
  #leasedTo(identity: Identity): ConsumerJob[][] {
    const machine = this.#parts.machine();
    return [...machine.consumers.all()]
      .filter(({ settings }) => mayPull(machine, identity, settings))
      .map(({ open }) => [...open]);
  }

  async #includes(jobs: readonly ConsumerJob[], identity: Identity, wanted: string): Promise<boolean> {
    for (const job of jobs) {
      const { topic, responseTopic } = this.#known.get(job) ?? (await this.#read(job));
      if (responseTopic === wanted)
        return !this.#parts.machine().access.permissionsOf(identity, "").hides(topic);
    }
    return false;
  }

  async #read(job: ConsumerJob): Promise<JobTopics> {
    const stored = (await readJobs(this.#parts, [job])).get(job.position);
    const message = stored && originalAt(this.#parts, job, stored).message;
    const topics = {
      topic: message?.topic.name ?? "",
      responseTopic: message ? readMessageProperties(message.properties).responseTopic : "",
    };
    this.#known.set(job, topics);
    return topics;
  }
}
