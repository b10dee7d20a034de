/** Keeps a change of the schemas from letting invalid messages through, and from hiding retained values. */
import { formatCount } from "../../../common/format.ts";
import { systemScheduler } from "../../../common/scheduler.ts";
import { JangadaError } from "../../base/errors.ts";
import { exampleText } from "../../base/texts/schemas.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import { STRICT_SCHEMAS_SINCE } from "../../state-machine/cluster-version.ts";
import type { ChangeSchemasCommand } from "../../state-machine/schemas/commands.ts";
import { isSameSchema, Schemas, type StoredSchema } from "../../state-machine/schemas/schemas.ts";
import { filterSetOf } from "../../topics/filter-set.ts";
import type { InvalidMessage } from "./trial.ts";
import { type CheckedMessage, faultOfMessage, Validators } from "./validators.ts";

/** A change of the schemas that has not been made yet. */
export class PlannedChange {
  readonly #broker: Pick<NodeBroker, "messages" | "state">;
  readonly #mayRead: (topic: string) => boolean;
  /** The schemas after the change. A removal matters too, because its topics fall back to another schema. */
  readonly #changed = new Schemas();
  readonly #filters: readonly string[];
  readonly #validators = new Validators();
  #invalid = 0;
  #example = "";

  constructor(
    broker: Pick<NodeBroker, "messages" | "state">,
    { set, remove }: ChangeSchemasCommand,
    mayRead: (topic: string) => boolean,
  ) {
    const { schemas, clusterVersion } = broker.state;
    const changed = this.#changed;
    const added = set.map((schema) => ({ ...schema, isStrict: clusterVersion >= STRICT_SCHEMAS_SINCE }));
    this.#broker = broker;
    this.#mayRead = mayRead;
    for (const schema of [...schemas.all(), ...added]) changed.set(schema, () => changed.size + 1);
    for (const filter of remove) changed.remove(filter);
    const different = added.filter((schema) => !isSameSchema(schema, schemas.get(schema.filter)));
    this.#filters = [...different.map(({ filter }) => filter), ...remove];
  }

  /** Throws `schema_conflict` if a waiting message fails its new schema, or a retained one that passed its old one. */
  async assertNoConflict(): Promise<void> {
    if (this.#filters.length === 0) return;
    const { messages, state } = this.#broker;
    await systemScheduler.each(state.delayed(), (delayed) => {
      const { topic, key: id } = delayed;
      for (const message of delayed.messages())
        this.#count({ kind: "delayed", topic, id }, this.#newFaultOf(topic, message));
    });
    this.#assertNone(
      "delayed or scheduled message",
      "would be published although invalid",
      "replace or cancel such messages (`jangada delayed ls`)",
    );
    await systemScheduler.each(messages.retained(filterSetOf(this.#filters)), (message) => {
      const topic = message.topic.name;
      const present = state.schemas.of(topic);
      const reason = present === undefined ? null : this.#newFaultOf(topic, message);
      if (reason !== null && this.#faultOf(present, message) === null)
        this.#count({ kind: "retained", topic, id: "" }, reason);
    });
    this.#assertNone(
      "retained value",
      "would become invalid, and be hidden from readers with the new schema",
      "make a new field optional, change the values first",
    );
  }

  /** Returns what is wrong with a message under its topic's new schema, if that is another one. */
  #newFaultOf(topic: string, message: CheckedMessage): string | null {
    const schema = this.#changed.of(topic);
    return isSameSchema(schema, this.#broker.state.schemas.of(topic)) ? null : this.#faultOf(schema, message);
  }

  #faultOf(schema: StoredSchema | undefined, message: CheckedMessage): string | null {
    return schema === undefined ? null : faultOfMessage(this.#validators.of(schema, 0), message);
  }

  #count(message: Omit<InvalidMessage, "reason">, reason: string | null): void {
    if (reason === null) return;
    this.#invalid += 1;
    if (this.#mayRead(message.topic)) this.#example ||= `, such as ${exampleText({ ...message, reason })}`;
  }

  #assertNone(noun: string, effect: string, remedy: string): void {
    if (this.#invalid === 0) return;
    throw new JangadaError(
      "schema_conflict",
      `${formatCount(this.#invalid, noun)} ${effect}${this.#example}; ${remedy}, or force the change`,
    );
  }
}
