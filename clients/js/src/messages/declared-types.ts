/**
 * Does in the compiler what `TopicDeclaration.match` does at run time. A name may also be a filter or a template, so
 * the result is the union of all declared filters that can apply. It includes `undefined` if possibly none does.
 */
import type { OutputOf, TopicDeclaration } from "./schema.ts";

/**
 * Stands for the declaration of a client whose topics the compiler does not know. Every client can be assigned to such
 * a client.
 */
// biome-ignore lint/suspicious/noExplicitAny: no other type argument accepts every declaration.
export type AnyTopics = any;

/** The declared filters that can apply to the topics of `Name`, with `undefined` for an undeclared topic. */
export type FiltersOf<Declared extends TopicDeclaration, Name> = string extends keyof Declared["schemas"]
  ? undefined
  : Name extends `$${string}`
    ? undefined
    : string extends Name
      ? keyof Declared["schemas"] | undefined
      : Search<keyof Declared["schemas"] & string, "", `${Name & string}/`>;

/** The topics and filters that a call reads. Those of a ticket are unknown. */
export type NamesIn<Filters> = Filters extends string
  ? Filters
  : Filters extends readonly (infer Name)[]
    ? Name
    : string;

/** The value of a topic that has one of the declared `Filters`. */
export type ValueFor<Declared extends TopicDeclaration, Filters> = Filters extends string
  ? OutputOf<Declared["schemas"][Filters]>
  : unknown;

/**
 * A message or job from the topics `Names`. If its topic is declared, `value` is the schema's output, and `declaredAs`
 * is the declared filter. Compare `declaredAs` to tell the messages of several filters apart.
 */
export type Received<Declared extends TopicDeclaration, Names, Message> = [
  FiltersOf<Declared, Names>,
] extends [undefined]
  ? Message
  : Message & DeclaredFields<Declared, FiltersOf<Declared, Names>>;

type DeclaredFields<Declared extends TopicDeclaration, Filter> = Filter extends string
  ? { readonly declaredAs: Filter; readonly value: ValueFor<Declared, Filter> }
  : { readonly declaredAs?: undefined; readonly value?: undefined };

/**
 * Matches the levels in `Rest` against the filters that start with `Prefix`. In both, each level ends with a slash. It
 * tries a level's name, then `+`, then `#`, and so finds the most specific filter first. It uses only strings, because
 * with tuples the compiler would visit every filter for each call.
 */
type Search<All extends string, Prefix extends string, Rest> = Prefix extends "" | Prefixes<All>
  ? OrElse<
      Rest extends `${infer Level}/${infer Later}`
        ? Level extends "#"
          ? Extract<All, `${Prefix}${string}`> | Exactly<All, Prefix> | undefined
          : OrElse<SearchNames<All, Prefix, Level, Later>, Search<All, `${Prefix}+/`, Later>>
        : Exactly<All, Prefix>,
      Exactly<All, `${Prefix}#/`>
    >
  : undefined;

/** A `+` or a template's placeholder can equal each declared name that fits it, or none. */
type SearchNames<All extends string, Prefix extends string, Level extends string, Later> = Level extends "+"
  ? Search<All, `${Prefix}${NamesAfter<All, Prefix>}/`, Later> | undefined
  : `${Prefix}${Level}/` extends Prefixes<All>
    ? Search<All, `${Prefix}${Level}/`, Later>
    : Search<All, `${Prefix}${Extract<NamesAfter<All, Prefix>, Level>}/`, Later> | undefined;

type Prefixes<Filter extends string> = Filter extends `${infer First}/${infer Rest}`
  ? `${First}/${"" | Prefixes<Rest>}`
  : `${Filter}/`;

type NamesAfter<Filter extends string, Prefix extends string> = Filter extends unknown
  ? `${Filter}/` extends `${Prefix}${infer Level}/${string}`
    ? Exclude<Level, "+" | "#">
    : never
  : never;

type Exactly<All, Levels> = Levels extends `${infer Filter}/`
  ? Filter extends All
    ? Filter
    : undefined
  : undefined;
type OrElse<Found, Fallback> = Found extends undefined ? Fallback : Found;
