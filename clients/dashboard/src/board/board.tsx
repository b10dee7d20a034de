/**
 * The board of charts shown next to the topic tree while no topic is selected. It shows either the charts
 * from a shared link, or the user's pinned charts and some suggestions.
 */
import type { VNode } from "preact";
import { useLayoutEffect } from "preact/hooks";
import type { TreeRow } from "../../../js/src/wire.ts";
import { copy } from "../commands.tsx";
import { useRunAction } from "../notice.tsx";
import { parsePin, pinOf } from "../pins.ts";
import { hashOf, type Route, routeOf } from "../route.ts";
import { type OwnPins, usePins } from "../topic/pinning.tsx";
import { RangeChoice } from "../topic/range-choice.tsx";
import { useTimeAxis } from "../topic/time-axis.ts";
import { replaceHash, type ViewProps } from "../view.ts";
import { SUGGESTIONS_MAX } from "./suggestions.ts";
import { Tile } from "./tile.tsx";
import { useSuggestions } from "./use-suggestions.ts";

/**
 * Returns whether the user opened a link to other charts than `own`, the user's pinned charts.
 *
 * A link to the user's own charts is replaced by the plain URL of the home page. A bookmark or a history entry
 * that listed them would otherwise go stale with the next change.
 */
function useIsShared(route: Route, own: readonly string[]): boolean {
  const isOwnLink = route.pins.length > 0 && JSON.stringify(route.pins) === JSON.stringify(own);
  useLayoutEffect(() => {
    // If the browser's URL differs from `route`, the user is navigating away, and it must not be overwritten.
    const now = routeOf(location.hash);
    if (isOwnLink && hashOf(now.view, now) === hashOf(route.view, route))
      replaceHash(hashOf("topics", { ...route, pins: [] }));
  });
  return route.pins.length > 0 && !isOwnLink;
}

interface BoardProps extends ViewProps {
  /**
   * The rows that the dashboard's topic tree has loaded. The home page suggests charts for topics among them.
   */
  readonly rows: readonly TreeRow[];
  /** What the home page shows instead of charts when none are pinned or suggested. */
  readonly children: VNode | null;
}

export function Board(props: BoardProps): VNode | null {
  const own = usePins();
  return own?.pins ? <Tiles {...props} ownPins={own.pins} add={own.add} /> : null;
}

/**
 * Returns the Preact `key` of a tile. It omits the chart's settings, so that the tile keeps the keyboard
 * focus when the user edits them.
 */
function keyOf(pins: readonly string[], at: number): string {
  const names = pins.map(parsePin).map(({ topic, field }) => pinOf(topic, field));
  return `${names.slice(0, at).filter((name) => name === names[at]).length} ${names[at]}`;
}

interface TilesProps extends BoardProps, Pick<OwnPins, "add"> {
  readonly ownPins: readonly string[];
}

function Tiles({ route, identity, rows, children, ownPins, add }: TilesProps): VNode | null {
  const runAction = useRunAction();
  const axis = useTimeAxis(route.range);
  const isShared = useIsShared(route, ownPins);
  const pins = isShared ? route.pins : ownPins;
  const freeSlots = isShared ? 0 : Math.max(0, SUGGESTIONS_MAX - pins.length);
  const found = useSuggestions(rows, identity, freeSlots > 0);
  const suggested = found.filter((pin) => !pins.includes(pin)).slice(0, freeSlots);
  if (pins.length + suggested.length === 0) return children;
  const { range } = route;
  const link = new URL(hashOf("topics", { pins, range }), location.href).href;
  const keep = async (): Promise<void> => {
    if (await add(...pins)) location.assign(hashOf("topics", { range }));
  };
  const tilesOf = (list: readonly string[]): VNode => (
    <ul class="tiles">
      {list.map((pin, at) => (
        <Tile key={keyOf(list, at)} pin={pin} chosen={range} axis={axis} identity={identity} />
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
        <RangeChoice range={axis.range} />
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
