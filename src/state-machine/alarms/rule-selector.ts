/** Scans a message once for all alarm rules, and skips those whose `where` asks for another value. */
import { EqualityIndex } from "../../base/fields/equality-index.js";
import { FieldScanner, type Fields } from "../../base/fields/scanner.js";
import type { Condition } from "../../base/fields/syntax.js";
import type { AlarmRule } from "./alarm-rule.js";

/** Testing fewer rules one by one is as fast as an index. */
const INDEXED_RULES_MIN = 8;
/** Bounds the memory of all indexes together, because many lists may repeat the same rules. */
const INDEXED_RULES_MAX = 10_000;

interface RuleIndex {
  readonly byEquality: EqualityIndex<AlarmRule>;
  /** The rules without an equality in their `where`. */
  readonly others: readonly AlarmRule[];
}

/** A cache that changes no result. It is valid until a rule changes. */
export class RuleSelector {
  readonly scanner: FieldScanner;
  /** By the list that the topics with the same rules share. */
  readonly #indexes = new Map<readonly AlarmRule[], RuleIndex>();
  #indexedRules = 0;

  constructor(all: Iterable<AlarmRule>) {
    this.scanner = new FieldScanner([...all].flatMap(({ criteria }) => criteria.paths));
  }

  /** Returns those of a topic's rules whose `where` the fields may meet, oldest first. */
  candidates(rules: readonly AlarmRule[], fields: Fields): readonly AlarmRule[] {
    const index = rules.length < INDEXED_RULES_MIN ? undefined : this.#indexOf(rules);
    if (index === undefined) return rules;
    const selected: AlarmRule[] = [];
    for (const field of index.byEquality.fields()) {
      const value = fields(field);
      if (value !== undefined) index.byEquality.collect(field, value, selected);
    }
    if (selected.length === 0) return index.others;
    return index.others.concat(selected).sort((a, b) => a.number - b.number);
  }

  #indexOf(rules: readonly AlarmRule[]): RuleIndex | undefined {
    if (!this.#indexes.has(rules) && this.#indexedRules + rules.length <= INDEXED_RULES_MAX) {
      this.#indexedRules += rules.length;
      this.#indexes.set(rules, newIndex(rules));
    }
    return this.#indexes.get(rules);
  }
}

/** Indexes each rule by the value that the fewest rules ask for, such as a sensor's id and not its model. */
function newIndex(rules: readonly AlarmRule[]): RuleIndex {
  const uses = new Map<string, number>();
  const usesOf = ({ text }: Condition): number => uses.get(text) ?? 0;
  for (const condition of rules.flatMap(equalitiesOf)) uses.set(condition.text, usesOf(condition) + 1);
  const entries: [Condition, AlarmRule][] = [];
  const others: AlarmRule[] = [];
  for (const rule of rules) {
    const [rarest] = equalitiesOf(rule).sort((a, b) => usesOf(a) - usesOf(b));
    if (rarest === undefined) others.push(rule);
    else entries.push([rarest, rule]);
  }
  return { byEquality: new EqualityIndex(entries), others };
}

function equalitiesOf({ criteria }: AlarmRule): Condition[] {
  return criteria.where.filter(({ operator }) => operator === "=");
}
