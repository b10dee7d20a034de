/**
 * Does in the compiler what `TopicDeclaration.match` does at run time. A name may also be a filter or a template, so
 * the result is the union of all declared filters that can apply. It includes `undefined` if possibly none does.
 */
import type { OutputOf, TopicDeclaration } from "./schema.js";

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
      : Search<PathOf<keyof Declared["schemas"]>, Levels<Name>>;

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

type Levels<Name> = Name extends `${infer First}/${infer Rest}` ? [First, ...Levels<Rest>] : [Name];

/** A declared filter, followed by those of its levels that the search has not passed yet. */
type Path = readonly unknown[];
type PathOf<Filter> = Filter extends string ? [Filter, ...Levels<Filter>] : never;
type Advanced<Paths> = Paths extends [infer Filter, unknown, ...infer Rest] ? [Filter, ...Rest] : never;

/** Groups paths by their next level. The compiler caches this tree, so a call does not visit every filter. */
type Branches<Paths extends Path> = { [One in Paths as One[1] & string]: Advanced<One> };

/** Tries a level's name, then `+`, then `#`, which finds the most specific filter first. */
type Search<Paths extends Path, Name> = OrElse<
  Name extends [infer Level, ...infer Rest]
    ? Level extends "#"
      ? Paths[0] | undefined
      : OrElse<SearchNames<Branches<Paths>, Level, Rest>, SearchBranch<Branches<Paths>, "+", Rest>>
    : FilterIn<Extract<Paths, [unknown]>>,
  FilterIn<Extract<Paths, [unknown, "#"]>>
>;

/** A `+` or a template's placeholder can equal each declared name that fits it, or none. */
type SearchNames<Tree, Level, Rest> =
  Level extends Exclude<keyof Tree, "+" | "#">
    ? SearchBranch<Tree, Level, Rest>
    :
        | SearchBranch<
            Tree,
            Extract<Exclude<keyof Tree, "+" | "#">, Level extends "+" ? string : Level>,
            Rest
          >
        | undefined;

type SearchBranch<Tree, Level, Rest> = Level extends keyof Tree
  ? Search<Extract<Tree[Level], Path>, Rest>
  : undefined;

type FilterIn<Paths extends Path> = [Paths] extends [never] ? undefined : Paths[0];
type OrElse<Found, Fallback> = Found extends undefined ? Fallback : Found;
