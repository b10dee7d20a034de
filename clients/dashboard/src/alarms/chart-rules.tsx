/**
 * Loads the alarm rules for all charts on the screen, and renders the chart footer, which lists the chart's
 * thresholds and has a button to add a rule.
 */
import type { Identity } from "@jangada/client";
import { type ComponentChildren, createContext, type VNode } from "preact";
import { useCallback, useContext, useMemo } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import type { AlarmRule, Envelope } from "../../../js/src/wire.ts";
import { mayManage } from "../permissions.ts";
import type { ChartSpec } from "../pins.ts";
import { Prose } from "../prose.tsx";
import { usePolled } from "../use-polled.ts";
import { alarms } from "./api.ts";
import { type Threshold, thresholdsOf } from "./rules.ts";
import { TellMeWhen } from "./tell-me-when.tsx";

const POLL_INTERVAL_MS = 5_000;
/**
 * The maximum number of alarm thresholds drawn on a chart. A chart of a topic filter could otherwise have one
 * for every matching topic.
 */
const DRAWN_MAX = 4;

interface Known {
  readonly rules: readonly AlarmRule[];
  readonly refresh: () => void;
}

/**
 * Provides the alarm rules to charts. The value is `null` while they load, or if the user may not see them.
 */
const RulesContext = createContext<Known | null>(null);

interface ChartRulesProps {
  readonly identity: Identity;
  readonly children: ComponentChildren;
}

export function ChartRules({ identity, children }: ChartRulesProps): VNode {
  const isAdmin = mayManage(identity);
  const look = useCallback(async () => (isAdmin ? alarms.list(0) : null), [isAdmin]);
  const { result: rules, refresh } = usePolled(look, POLL_INTERVAL_MS);
  const known = useMemo(() => rules && { rules, refresh }, [rules]);
  return <RulesContext.Provider value={known}>{children}</RulesContext.Provider>;
}

export function useThresholds(
  subject: ChartSpec,
  readingsUnit = "",
): { readonly drawn: Threshold[]; readonly more: number } {
  const rules = useContext(RulesContext)?.rules;
  return useMemo(() => {
    // A threshold applies to single readings, so it has no place among their sums.
    const all = subject.kind === "sum" ? [] : thresholdsOf(rules ?? [], subject, readingsUnit);
    return { drawn: all.slice(0, DRAWN_MAX), more: all.length - DRAWN_MAX };
  }, [rules, subject.topic, subject.field, subject.kind, subject.factor, readingsUnit]);
}

interface ChartFootProps {
  readonly subject: ChartSpec;
  readonly newest: Envelope | undefined;
}

export function ChartFoot({ subject, newest }: ChartFootProps): VNode | null {
  const known = useContext(RulesContext);
  const { drawn, more } = useThresholds(subject);
  // Omit the chart's footer, which lists alarm thresholds, if the alarm rules have not been loaded. Also omit
  // it for topics under `$alarms/`, `$dead/` and `$pins/`, which alarm rules cannot watch.
  if (known === null || /^\$(?:alarms|dead|pins)\//.test(subject.topic)) return null;
  return (
    <div class="chart-foot">
      {drawn.length > 0 && (
        <ul class="legend thresholds" aria-label="Thresholds">
          {drawn.map(({ label }) => (
            <li key={label}>
              <Prose text={label} />
            </li>
          ))}
        </ul>
      )}
      {more > 0 && <small>Not drawn: {formatNumber(more)} more</small>}
      <TellMeWhen subject={subject} newest={newest} onSaved={known.refresh} />
    </div>
  );
}
