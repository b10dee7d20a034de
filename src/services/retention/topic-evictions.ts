/**
 * Reports the idle topics that were evicted (replica/eviction/), in this member's log, problems and metrics.
 * Any process may have asked for an eviction, so a member counts the messages that it loses itself.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import { isPinsTopic } from "../../base/topic-names/topic-name.ts";
import type { TopicEvictor } from "../../replica/eviction/topic-evictor.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { TopicRef } from "../../state-machine/message.ts";
import type { TopicStats } from "../../store/message-store.ts";
import type { OverviewProblem } from "../overview/base/report.ts";
import { HOUR_MS, problem } from "../overview/health/problems.ts";
import type { MemberService } from "../service.ts";
import { NAMED_MAX } from "./rule-keeper.ts";

export interface TopicEvictionsOptions {
  readonly nodeId: string;
  readonly machine: () => Pick<Machine, "timeMs">;
  readonly evictor: Pick<TopicEvictor, "prepare">;
  /** A clock whose `nowMs` returns log time. */
  readonly clock: Clock;
  readonly logger: Logger;
  /** The time between two log lines, and between two checks of how near the limits are. */
  readonly periodMs: number;
}

interface Evicted {
  topics: number;
  messages: number;
  bytes: number;
}

export class TopicEvictions implements MemberService {
  /** What was evicted since startup. */
  readonly total: Evicted = { topics: 0, messages: 0, bytes: 0 };
  readonly #options: TopicEvictionsOptions;
  /** The totals at the time of the last log line. */
  #logged: Readonly<Evicted> = { ...this.total };
  #loggedAtMs = Number.NEGATIVE_INFINITY;
  /** The names of the topics that were evicted last, oldest first. */
  readonly #latest: string[] = [];
  #latestAtMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;
  #cancel: Cancel = () => undefined;

  constructor(options: TopicEvictionsOptions) {
    this.#options = options;
  }

  start(): void {
    const { clock, periodMs } = this.#options;
    this.#cancel = clock.every(periodMs, () => {
      this.#log();
      void this.#checkLimits();
    });
  }

  stop(): void {
    this.#cancel();
    this.#log();
  }

  /** Records the automatic removal of a topic. It was an eviction if the topic still had messages. */
  topicEnded({ name }: TopicRef, { messages, bytes }: TopicStats): void {
    // Saving a user's pins replaces their topic, which loses nothing.
    if (messages === 0 || isPinsTopic(name)) return;
    this.total.topics += 1;
    this.total.messages += messages;
    this.total.bytes += bytes;
    if (this.#latest.push(name) > NAMED_MAX) this.#latest.shift();
    this.#latestAtMs = this.#options.machine().timeMs;
  }

  /** Logs an eviction at once if it is the first in a while. Those that follow it are summed up by the timer. */
  applied(): void {
    if (this.total.topics === this.#logged.topics) return;
    const { clock, periodMs } = this.#options;
    if (clock.monotonicMs() - this.#loggedAtMs >= periodMs) this.#log();
  }

  metrics(metrics: Metrics): void {
    metrics.total(
      "topics_evicted",
      "Idle topics that were removed with their messages, because topics or memory ran short",
      () => this.total.topics,
    );
  }

  *problems(): Iterable<OverviewProblem> {
    const { nodeId: node, clock } = this.#options;
    if (clock.nowMs() - this.#latestAtMs >= HOUR_MS) return;
    yield problem("removed_early", false, {
      node,
      topics: this.#latest.toReversed(),
      cause: `In the last hour node ${node} removed idle topics with their messages, because topics or memory ran short.`,
      remedy:
        "Give the topics that must stay a rule (`jangada retention set`), or give the nodes more memory and raise `--max-topics`.",
    });
  }

  #log(): void {
    const { clock, logger } = this.#options;
    const topics = this.total.topics - this.#logged.topics;
    if (topics === 0) return;
    logger.warn(
      {
        topics,
        messages: this.total.messages - this.#logged.messages,
        bytes: this.total.bytes - this.#logged.bytes,
        names: this.#latest.slice(-topics),
      },
      "idle topics were removed with their messages, because topics or memory ran short; a retention rule protects a topic",
    );
    this.#logged = { ...this.total };
    this.#loggedAtMs = clock.monotonicMs();
  }

  async #checkLimits(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    await this.#options.evictor.prepare();
    this.#isBusy = false;
  }
}
