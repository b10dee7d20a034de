/** Tells the user who adds a device that the node limits the age or the number of its readings, and offers a rule. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import type { RetentionReason } from "../../../js/src/wire.ts";
import { read } from "../api.ts";
import { RuleButton } from "../retention/rule-dialog.tsx";
import { describeRetention } from "../retention.tsx";
import { usePolled } from "../use-polled.ts";

const POLL_INTERVAL_MS = 5_000;

/**
 * Shows nothing if the topics of `filter` keep their messages for as long as there is space, as they do by
 * default. A shorter retention is somebody's choice, so it is never overridden without asking.
 */
export function DeviceRetention({ filter }: { readonly filter: string }): VNode | null {
  const load = useCallback(() => {
    const query = new URLSearchParams({ topic: filter.replace("#", "reading") });
    return read<RetentionReason>(`retention/why?${query}`);
  }, [filter]);
  const { result, failure, refresh } = usePolled(load, POLL_INTERVAL_MS);
  const [isChanged, setIsChanged] = useState(false);
  if (result === null) return failure === null ? null : <p class="failure">{failure}</p>;
  const isLimited = result.ageMs !== null || result.last !== null;
  if (!isLimited && !isChanged) return null;
  return (
    <div class="bar device-retention">
      <span>
        Retention of <code>{filter}</code>: <strong>{describeRetention(result)}</strong>.
        {isLimited && " Older readings are removed."}
      </span>
      <RuleButton
        action={result.rule?.filter === filter ? "Edit" : "Add"}
        label="Change"
        filter={filter}
        onChanged={() => {
          setIsChanged(true);
          refresh();
        }}
      />
    </div>
  );
}
