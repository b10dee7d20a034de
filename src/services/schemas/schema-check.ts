/** Checks the payloads of a command against the schemas of their topics, before the command is proposed. */

import type { WhenInvalid } from "../../replica/admission/ledger.ts";
import type { SchemaCheck } from "../../replica/submitting/schema-revision.ts";
import { type Command, isPatch, type TransactionCommand } from "../../state-machine/command.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { tagAt } from "../../state-machine/records/records.ts";
import { refusalMark } from "../../state-machine/schemas/commands.ts";
import { type CheckedWrite, checkedWritesOf } from "../../state-machine/schemas/rules/violations.ts";
import { JsonFault, mergePatch, readPatch } from "../../state-machine/transactions/merge-patch.ts";
import {
  type CheckedMessage,
  commandAllowance,
  faultOfMessage,
  readValidatorScript,
  Validators,
} from "./validators.ts";

interface Written extends Pick<CheckedWrite, "topic"> {
  readonly messages: readonly CheckedMessage[];
}

interface Fault {
  readonly topic: string;
  readonly reason: string;
}

export class CommandSchemaCheck implements SchemaCheck {
  readonly #replica: { readonly machine: Machine };
  readonly #validators = new Validators();

  constructor(replica: { readonly machine: Machine }) {
    this.#replica = replica;
    readValidatorScript();
  }

  get revision(): number {
    return this.#replica.machine.schemas.revision;
  }

  checked(command: Command, whenInvalid: WhenInvalid): Command {
    if (whenInvalid === "accept" || this.#replica.machine.schemas.size === 0) return command;
    if (command.kind === "open-session") {
      const { will } = command;
      return will === null
        ? command
        : this.#marked(command, [{ topic: will.topic, messages: [will] }], "refuse");
    }
    if (command.kind === "transaction" && command.writes.some(isPatch)) return this.#checkedPatch(command);
    return this.#marked(command, checkedWritesOf(command), whenInvalid);
  }

  refused(command: Command, reason: string): Command {
    return { ...command, violation: refusalMark(reason, this.#bridgeOf(command)) };
  }

  /**
   * Checks the result that a patch has now, and adds the condition that the retained message is still the same. The
   * state machine then merges the same two documents, or fails the condition.
   */
  #checkedPatch(command: Command & TransactionCommand): Command {
    const { machine } = this.#replica;
    const { topic = "", messages: [patch] = [] } = command.writes[0] ?? {};
    if (patch === undefined || machine.schemas.of(topic) === undefined) return command;
    const present = machine.retainedOf(topic, machine.timeMs);
    const versions = present ? [{ position: present.position, tag: tagAt(machine, present.position) }] : null;
    const pinned = {
      ...command,
      conditions: [...command.conditions, { topic, versions, isNegated: !present }],
    };
    try {
      const payload = Buffer.from(mergePatch(present?.payload, readPatch(patch.payload)));
      return this.#marked(pinned, [{ topic, messages: [{ ...patch, payload }] }], "refuse");
    } catch (error) {
      // The state machine refuses a patch that cannot be merged.
      if (error instanceof JsonFault) return pinned;
      throw error;
    }
  }

  #marked(command: Command, writes: readonly Written[], whenInvalid: WhenInvalid): Command {
    const fault = this.#firstFault(writes);
    if (fault === null) return command;
    const reason = command.kind === "open-session" ? `the will: ${fault.reason}` : fault.reason;
    const isDeadLettered = whenInvalid !== "refuse";
    return { ...command, violation: { ...fault, reason, isDeadLettered, bridge: this.#bridgeOf(command) } };
  }

  #bridgeOf(command: Command): string {
    return (
      (command.kind === "receive" && this.#replica.machine.consumers.byNumber(command.consumer)?.name) || ""
    );
  }

  #firstFault(writes: readonly Written[]): Fault | null {
    const { schemas } = this.#replica.machine;
    const allowance = commandAllowance();
    for (const { topic, messages } of writes) {
      const schema = schemas.of(topic);
      if (schema === undefined) continue;
      const validate = this.#validators.of(schema, schemas.revision);
      for (const [at, message] of messages.entries()) {
        const fault = faultOfMessage(validate, message, allowance);
        if (fault === null) continue;
        const place = messages.length > 1 ? `line ${at + 1}: ` : writes.length > 1 ? `${topic}: ` : "";
        return { topic, reason: `${place}${fault} (schema of ${schema.filter})` };
      }
    }
    return null;
  }
}
