/** One chart of the first screen. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { WHOLE } from "../../../../common/fields.js";
import { partsOf } from "../pins.js";
import { openingRange, type Range } from "../ranges.js";
import { mayReadTopic } from "../rights.js";
import { hashOf } from "../route.js";
import { Chart } from "../topic/chart.js";
import { cut } from "../topic/message.js";
import { PinButton } from "../topic/pinning.js";
import { inTurn, watcherOf } from "../topic/requests.js";
import { usePolled } from "../use-polled.js";

const LOOK_EVERY_MS = 2_000;
const NAME_CHARACTERS_MAX = 200;

interface TileProps {
  readonly pin: string;
  readonly range: Range | undefined;
  readonly identity: Identity;
}

export function Tile(props: TileProps): VNode {
  const { pin, range, identity } = props;
  const { topic, field } = partsOf(pin);
  return (
    <li class="tile chart">
      <div class="tile-head">
        <h3>
          <a href={hashOf("topics", { topic, field, range })}>
            <bdi>{cut(topic, NAME_CHARACTERS_MAX)}</bdi>
          </a>{" "}
          {field !== WHOLE && <bdi class="field">{cut(field, NAME_CHARACTERS_MAX)}</bdi>}
        </h3>
        <PinButton pin={pin} user={identity.user} />
      </div>
      {mayReadTopic(identity, topic) ? (
        <Watched {...props} />
      ) : (
        <p class="no-plot">You may not read this topic.</p>
      )}
    </li>
  );
}

function Watched({ pin, range: chosen }: TileProps): VNode {
  const { topic, field } = partsOf(pin);
  const look = useMemo(() => {
    const watch = watcherOf(topic);
    return () => inTurn(watch);
  }, [topic]);
  const { answer: sight, failure } = usePolled(look, LOOK_EVERY_MS);
  if (sight === null) return <p class="no-plot">{failure ?? "…"}</p>;
  const { info, current, nowMs, deletions } = sight;
  if (info === undefined || current === undefined)
    return <p class="no-plot">This topic has no message at the moment.</p>;
  const range = chosen ?? openingRange(info.messages);
  return (
    <>
      <Chart key={`${deletions} ${range}`} field={field} range={range} newest={current} nowMs={nowMs} />
      {failure !== null && <p class="failure">{failure}</p>}
    </>
  );
}
