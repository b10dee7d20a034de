/** Gives the payloads that are written to declared topics their types and their schemas. */
import type { FiltersOf } from "../messages/declared-types.ts";
import type {
  AnySchema,
  InputOf,
  Returned,
  Schema,
  TopicDeclaration,
  WithSchema,
} from "../messages/schema.ts";
import type { DelayOptions } from "./delays.ts";
import type { Payload } from "./publishing.ts";
import type { Transaction, TransactionMessage } from "./transactions.ts";

/** The input type of the schema that is declared for `Topic`, or `Otherwise` if the topic may be undeclared. */
export type PayloadOf<Declared extends TopicDeclaration, Topic, Otherwise = Payload> = InputFor<
  Declared,
  FiltersOf<Declared, Topic>,
  Otherwise
>;

type InputFor<Declared extends TopicDeclaration, Filter, Otherwise> = Filter extends string
  ? InputOf<Declared["schemas"][Filter]>
  : Otherwise;

/** Is `Then` if `Topic` is certainly declared, and `Otherwise` if not. */
export type IfDeclared<Declared extends TopicDeclaration, Topic, Then, Otherwise> =
  undefined extends FiltersOf<Declared, Topic> ? Otherwise : Then;

/**
 * A JSON Merge Patch of `Value`. It may omit any field. `null` removes a field, so only an optional one takes it, even
 * if a required one may be `null`.
 */
export type MergePatch<Value> = Value extends readonly unknown[]
  ? Value
  : Value extends object
    ? {
        readonly [Key in keyof Value]?:
          | MergePatch<Exclude<Value[Key], null>>
          | (Record<never, never> extends Pick<Value, Key> ? null : never);
      }
    : Value;

/** A message of a transaction, before its payload is checked. */
export type AnyMessage = TransactionMessage<Schema> | TransactionMessage<undefined>;

/**
 * The `publish` of a transaction, in which each message fits its own schema or its topic, or clears a retained message.
 * The compiler infers the messages themselves, because it cannot infer their schemas from a list with spreads.
 */
export type Publishing<Declared extends TopicDeclaration, Messages extends readonly AnyMessage[]> = {
  readonly publish?: Messages;
} & NoInfer<
  Messages extends Fitting<Declared, Messages> ? unknown : { readonly publish?: Fitting<Declared, Messages> }
>;

type Fitting<Declared extends TopicDeclaration, Messages extends readonly AnyMessage[]> = {
  readonly [Nth in keyof Messages]: FittingMessage<Declared, Messages[Nth]>;
};

type FittingMessage<Declared extends TopicDeclaration, Message> = Message extends AnyMessage
  ? Message extends { readonly payload: ""; readonly retain: true; readonly schema?: undefined }
    ? Message
    : {
        readonly [Key in keyof Message]: Key extends "payload"
          ? Returned<
              Message extends WithSchema<infer Of> ? InputOf<Of> : PayloadOf<Declared, Message["topic"]>
            >
          : Key extends keyof TransactionMessage<Schema> | keyof DelayOptions
            ? Message[Key]
            : never;
      }
  : never;

/**
 * Returns `options` with the schema that is declared for `topic`, unless they have their own. An empty payload that
 * clears a retained message gets none, because it is always valid.
 */
export function withDeclared<Options extends AnySchema & { readonly retain?: boolean }>(
  topics: TopicDeclaration | undefined,
  topic: string,
  options: Options,
  payload?: unknown,
): Options {
  if (topics === undefined || options.schema !== undefined) return options;
  if (payload === "" && String(options.retain) === "true") return options;
  return { ...options, schema: topics.match(topic)?.schema };
}

/** Does the same for each message of a transaction. Malformed parts are left for `transactionRequest` to refuse. */
export function withDeclaredMessages<Parts extends Pick<Transaction, "publish">>(
  topics: TopicDeclaration | undefined,
  parts: Parts,
): Parts {
  if (topics === undefined || !Array.isArray(parts?.publish)) return parts;
  const publish = parts.publish.map((one) => one && withDeclared(topics, one.topic, one, one.payload));
  return { ...parts, publish };
}
