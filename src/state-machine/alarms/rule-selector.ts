/**
 * Speeds up the evaluation of a message against many alarm rules. The payload is parsed once for all rules.
 * An index then skips the rules that cannot apply, such as a rule for sensor 7 when the payload names sensor
 * 8.
 */
import { EqualityIndex } from "../../base/fields/equality-index.ts";
import { type FieldLookup, FieldScanner } from "../../base/fields/scanner.ts";
import type { FieldCondition } from "../../base/fields/syntax.ts";
import type { AlarmRule } from "./alarm-rule.ts";

/**
 * The number of alarm rules that must match a topic before they are indexed by the payload values that they
 * require. With fewer rules, testing each one against every message is just as fast.
 */
const INDEXED_RULES_MIN = 8;
/**
 * Limits the memory of the indexes that look up alarm rules by payload value. It is the maximum number of
 * entries in all indexes together. If a topic's index would not fit, its rules are tested one by one.
 */
const INDEXED_RULES_MAX = 10_000;

interface RuleIndex {
  readonly byEquality: EqualityIndex<AlarmRule>;
  /**
   * The alarm rules that must be tested against every message. They do not require an exact payload value,
   * such as a sensor id, by which they could be looked up.
   */
  readonly others: readonly AlarmRule[];
}

/**
 * Selects the alarm rules that may apply to a message. It is only an optimization and never changes a result.
 * It must be discarded when any rule changes.
 */
export class RuleSelector {
  readonly scanner: FieldScanner;
  /**
   * Maps the list of alarm rules that match a topic to an index that looks them up by payload value. Topics
   * that match the same rules share one list, and therefore one index.
   */
  readonly #indexes = new Map<readonly AlarmRule[], RuleIndex>();
  #indexedRules = 0;

  constructor(all: Iterable<AlarmRule>) {
    this.scanner = new FieldScanner([...all].flatMap(({ criteria }) => criteria.paths));
  }

  /** Returns the rules whose `where` conditions may match the message's fields, oldest first. */
  candidates(rules: readonly AlarmRule[], fields: FieldLookup): readonly AlarmRule[] {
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

/**
 * Builds an index that files each rule under its most selective equality condition, such as a sensor's id
 * rather than its model.
 */
function newIndex(rules: readonly AlarmRule[]): RuleIndex {
  const uses = new Map<string, number>();
  const usesOf = ({ text }: FieldCondition): number => uses.get(text) ?? 0;
  for (const condition of rules.flatMap(equalitiesOf)) uses.set(condition.text, usesOf(condition) + 1);
  const entries: [FieldCondition, AlarmRule][] = [];
  const others: AlarmRule[] = [];
  for (const rule of rules) {
    const [rarest] = equalitiesOf(rule).sort((a, b) => usesOf(a) - usesOf(b));
    if (rarest === undefined) others.push(rule);
    else entries.push([rarest, rule]);
  }
  return { byEquality: new EqualityIndex(entries), others };
}

function equalitiesOf({ criteria }: AlarmRule): FieldCondition[] {
  return criteria.where.filter(({ operator }) => operator === "=");
}
