/** The charts beside the tree while no topic is open: those of a shared address, or the user's own and some suggestions. */
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { TreeRow } from "../../../js/src/wire.js";
import { copy } from "../commands.js";
import { useRunAction } from "../notice.js";
import { partsOf } from "../pins.js";
import { mayReadTopic } from "../rights.js";
import { hashOf, type Route, routeOf } from "../route.js";
import { type OwnPins, usePins } from "../topic/pinning.js";
import { RangeChoice } from "../topic/range-choice.js";
import { useTimeAxis } from "../topic/time-axis.js";
import { replaceHash, type ViewProps } from "../view.js";
import { SUGGESTIONS_MAX, suggestionsOf } from "./suggestions.js";
import { Tile } from "./tile.js";

/** Marks a step of the browser's history whose pins the page wrote itself. After Back they may be out of date, but are not shared ones. */
const OWN = "own pins";

/** Keeps the user's pins in the address, unless that came with others. Returns whether it did. */
function useIsShared(route: Route, own: readonly string[]): boolean {
  const isSame = JSON.stringify(route.pins) === JSON.stringify(own);
  const isShared = route.pins.length > 0 && !isSame && history.state !== OWN;
  useLayoutEffect(() => {
    // The address changes a moment before the route does.
    const now = routeOf(location.hash);
    if (isShared || hashOf(now.view, now) !== hashOf(route.view, route)) return;
    if (history.state !== OWN) history.replaceState(OWN, "");
    if (!isSame) replaceHash(hashOf("topics", { ...route, pins: own }));
  });
  return isShared;
}

interface BoardProps extends ViewProps {
  /** The rows to suggest charts from. */
  readonly rows: readonly TreeRow[];
  /** Shown while there is no chart. */
  readonly children: VNode | null;
}

export function Board(props: BoardProps): VNode | null {
  const own = usePins();
  return own?.pins ? <Tiles {...props} ownPins={own.pins} add={own.add} /> : null;
}

interface TilesProps extends BoardProps, Pick<OwnPins, "add"> {
  readonly ownPins: readonly string[];
}

function Tiles({ route, identity, rows, children, ownPins, add }: TilesProps): VNode | null {
  const runAction = useRunAction();
  const axis = useTimeAxis(route.range);
  const isShared = useIsShared(route, ownPins);
  const pins = isShared ? route.pins : ownPins;
  const found = useRef<readonly string[]>([]);
  found.current = suggestionsOf(rows, found.current).filter((pin) =>
    mayReadTopic(identity, partsOf(pin).topic),
  );
  const room = isShared ? 0 : Math.max(0, SUGGESTIONS_MAX - pins.length);
  const suggested = found.current.filter((pin) => !pins.includes(pin)).slice(0, room);
  if (pins.length + suggested.length === 0) return children;
  const { range } = route;
  const link = new URL(hashOf("topics", { pins, range }), location.href).href;
  const keep = async (): Promise<void> => {
    if (await add(...pins)) location.assign(hashOf("topics", { range }));
  };
  const tilesOf = (list: readonly string[]): VNode => (
    <ul class="tiles">
      {list.map((pin) => (
        <Tile key={pin} pin={pin} chosen={range} axis={axis} identity={identity} />
      ))}
    </ul>
  );
  return (
    <section class={pins.length > 0 ? "board has-pins" : "board"} aria-labelledby="board">
      <div class="bar">
        <h2 id="board">{isShared ? "Shared" : pins.length > 0 ? "Pinned" : "Suggested"} charts</h2>
        {pins.length > 0 && (
          <button
            type="button"
            class="small"
            onClick={isShared ? keep : () => runAction(() => copy(link), "copied the link")}
          >
            {isShared ? "Add to my pins" : "Copy link"}
          </button>
        )}
        <RangeChoice
          range={axis.range}
          onChoose={(chosen) => replaceHash(hashOf("topics", { ...route, range: chosen }))}
        />
      </div>
      {pins.length > 0 && tilesOf(pins)}
      {suggested.length > 0 && (
        <div class="suggested">
          {pins.length > 0 && <h2>Suggested charts</h2>}
          {tilesOf(suggested)}
        </div>
      )}
    </section>
  );
}
