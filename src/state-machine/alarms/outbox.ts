/** Queues the messages that announce raised and cleared alarms until they are published. */
import type { CalendarView } from "../stream/calendar.ts";
import type { AlarmMemory } from "./alarm-memory.ts";
import { type AlarmChange, alarmPayloadOf, alarmTopicOf } from "./alarm-message.ts";
import type { UnsentAlarms } from "./alarm-records.ts";
import type { Watch } from "./alarm-rule.ts";
import type { AlarmStorage } from "./alarm-storage.ts";
import { unsentCost } from "./costs.ts";

/**
 * The maximum number of notifications of one alarm that may wait to be published. If the alarm is raised and
 * cleared more often within one log entry, the extra pairs of "raised" and "cleared" are dropped. The final
 * state is always published.
 */
const UNSENT_PER_TOPIC_MAX = 8;

export interface OutboxHost {
  readonly timeMs: number;
  readonly calendar: Pick<CalendarView, "dateOf" | "logTimeOf">;
  takeSource(): number;
}

export class Outbox {
  readonly #host: OutboxHost;
  readonly #memory: AlarmMemory;
  readonly #storage: AlarmStorage;
  /** The alarm messages that are not published yet, keyed by alarm topic, oldest first. */
  readonly #unsent = new Map<string, UnsentAlarms>();

  constructor(host: OutboxHost, memory: AlarmMemory, storage: AlarmStorage) {
    this.#host = host;
    this.#memory = memory;
    this.#storage = storage;
  }

  /** The number of alarms that have queued messages. */
  get size(): number {
    return this.#unsent.size;
  }

  all(): Iterable<UnsentAlarms> {
    return this.#unsent.values();
  }

  /**
   * Queues the message that says that an alarm was raised or cleared. Returns true if that has filled the
   * alarm's queue, or left space for only one more message, which means that the alarm is flapping.
   */
  add(watch: Watch, change: AlarmChange): boolean {
    const { calendar, timeMs } = this.#host;
    const topic = alarmTopicOf(watch.rule.name, watch.topic);
    const unsent = this.#unsent.get(topic) ?? {
      number: this.#host.takeSource(),
      topic,
      user: watch.user,
      payloads: [],
    };
    this.#unsent.set(topic, unsent);
    this.#storage.touch(unsent);
    if (unsent.payloads.length >= UNSENT_PER_TOPIC_MAX) {
      this.#memory.bytes -= unsentCost(unsent.payloads.pop() ?? "");
      return false;
    }
    const nowMs = calendar.dateOf(timeMs);
    const since = change === "raised" ? calendar.dateOf(watch.sinceMs) : nowMs;
    const payload = alarmPayloadOf(watch, change, since, nowMs);
    this.#memory.bytes += unsentCost(payload);
    return unsent.payloads.push(payload) >= UNSENT_PER_TOPIC_MAX - 1;
  }

  /**
   * Removes and yields the alarm notifications that are queued for publishing, grouped by topic and oldest
   * first. It stops once it has yielded at least `messagesMax` notifications.
   */
  *take(messagesMax: number): Iterable<UnsentAlarms> {
    let messages = 0;
    // Drain the queue of alarm messages with a single iterator. A new `Map` iterator for each entry would
    // have to skip all the deleted entries again.
    for (const unsent of this.#unsent.values()) {
      if (messages >= messagesMax) return;
      messages += unsent.payloads.length;
      this.#unsent.delete(unsent.topic);
      for (const payload of unsent.payloads) this.#memory.bytes -= unsentCost(payload);
      this.#storage.drop(unsent);
      yield unsent;
    }
  }

  /** Queues messages that were loaded from disk. */
  restore(unsent: UnsentAlarms): void {
    this.#unsent.set(unsent.topic, unsent);
    for (const payload of unsent.payloads) this.#memory.bytes += unsentCost(payload);
  }
}
