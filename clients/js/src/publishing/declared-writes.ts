/** Gives the payloads that are written to declared topics their types and their schemas. */
import type { FiltersOf } from "../messages/declared-types.ts";
import type { AnySchema, InputOf, TopicDeclaration, WithSchema } from "../messages/schema.ts";
import type { Payload } from "./publishing.ts";
import type { Transaction } from "./transactions.ts";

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

/** A JSON Merge Patch of `Value`. It may omit any field, and removes an optional one with `null`. */
export type MergePatch<Value> = Value extends readonly unknown[]
  ? Value
  : Value extends object
    ? {
        readonly [Key in keyof Value]?:
          | MergePatch<Value[Key]>
          | (Record<never, never> extends Pick<Value, Key> ? null : never);
      }
    : Value;

/** Requires that each message of a transaction fits its topic, has its own schema, or clears a retained message. */
export type DeclaredMessages<
  Declared extends TopicDeclaration,
  Names extends readonly unknown[],
> = string extends keyof Declared["schemas"]
  ? unknown
  : {
      readonly publish?: {
        readonly [Nth in keyof Names]: { readonly topic: Names[Nth] } & (
          | { readonly payload: NoInfer<PayloadOf<Declared, Names[Nth]>> }
          | { readonly payload: ""; readonly retain: true }
          | (WithSchema & { readonly payload: unknown })
        );
      };
    };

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
