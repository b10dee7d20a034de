/**
 * One row of the topic tree: the level's name, its latest value and age, and the number of topics below it.
 */
import type { ComponentChildren, VNode } from "preact";
import { useRef } from "preact/hooks";
import { formatBytes, formatCount, formatNumber } from "../../../../common/format.ts";
import { nameOfRaster } from "../../../../src/base/readings/raster.ts";
import type { Preview, TreeRow } from "./use-tree.ts";
import { ROW_PX } from "./viewport.ts";

const AGES = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
] as const;
/** The maximum indentation depth. Deeper rows are not indented further, so that their names stay visible. */
const INDENTS_MAX = 10;
const EMPTY_LEVEL = "(empty)";

function ageOf(ms: number): string {
  const step = AGES.find(([, size]) => ms >= size);
  return step === undefined ? "now" : `${Math.floor(ms / step[1])} ${step[0]}`;
}

export const topicCount = (count: number): string =>
  `${formatNumber(count)} ${count === 1 ? "topic" : "topics"}`;

function textOf({ text, hex = "", bytes, truncated, image }: Preview): string {
  if (bytes === 0) return "empty message";
  if (image !== undefined) return `${nameOfRaster(image)}, ${formatBytes(bytes)}`;
  const more = truncated ? "…" : "";
  return text === undefined ? `${formatBytes(bytes)}: ${hex.replace(/..(?!$)/g, "$& ")}${more}` : text + more;
}

/** Shortens a field path to its last key, unless another path in `all` ends with the same key. */
function shortPath(path: string, all: readonly string[]): string {
  const endOf = (whole: string): string => /\.([^."]+)$/.exec(whole)?.[1] ?? whole;
  return all.some((other) => other !== path && endOf(other) === endOf(path)) ? path : endOf(path);
}

function Value(preview: Preview): VNode {
  const { fields, text, image, bytes } = preview;
  if (fields === undefined) {
    return (
      <bdi dir="ltr" class={text && !image ? "tree-value" : "tree-value faint"} title={formatBytes(bytes)}>
        {textOf(preview)}
      </bdi>
    );
  }
  const paths = fields.map(({ path }) => path);
  return (
    <span
      class="tree-value tree-fields"
      title={fields.map(({ path, value }) => `${path}: ${value}`).join("\n")}
    >
      {fields.map(({ path, value, changes }) => (
        <span key={path}>
          <bdi>{shortPath(path, paths)}</bdi>{" "}
          <bdi class={changes ? "changing" : undefined}>{value.replace(/^"(?!")(.*?)"?$/s, "$1")}</bdi>{" "}
        </span>
      ))}
    </span>
  );
}

/** Highlights each word of `search` in `label`. */
function marked(label: string, search: string): ComponentChildren {
  const words = search.split(" ").filter((word) => word !== "");
  if (words.length === 0) return label;
  const any = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  return label
    .split(new RegExp(`(${any})`, "i"))
    .map((part, at) => (at % 2 === 0 ? part : <mark key={at}>{part}</mark>));
}

interface RowProps {
  readonly id: string;
  readonly row: TreeRow;
  readonly top: number;
  readonly nowMs: number;
  readonly search: string;
  readonly hasChanged: boolean;
  readonly isSelected: boolean;
  readonly isActive: boolean;
  readonly onClick: (isOnArrow: boolean) => void;
}

export function Row({
  id,
  row,
  top,
  nowMs,
  search,
  hasChanged,
  isSelected,
  isActive,
  onClick,
}: RowProps): VNode {
  const { name, label, depth, topics, open, value } = row;
  const flashedAt = useRef(0);
  // Flash this row of the topic tree when it gets a message. A collapsed row also flashes for messages to the
  // topics hidden under it. An expanded row flashes only for its own topic.
  if (hasChanged && (!open || row.isTopic))
    flashedAt.current = open ? (value?.timestamp ?? 0) : row.published;
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents lint/a11y/useFocusableInteractive: the tree has the focus and takes the keys
    <div
      id={id}
      role="treeitem"
      class={isActive ? "tree-row active" : "tree-row"}
      aria-level={depth + 1}
      aria-posinset={row.index + 1}
      aria-setsize={row.siblings}
      aria-expanded={topics > 0 ? open : undefined}
      aria-selected={isSelected}
      data-name={name}
      style={{ top: `${top}px`, height: `${ROW_PX}px`, "--depth": Math.min(depth, INDENTS_MAX) }}
      onClick={({ target }) => onClick(target instanceof Element && target.matches(".tree-arrow"))}
    >
      {flashedAt.current > 0 && <span key={flashedAt.current} class="tree-flash" />}
      {search === "" && <span class="tree-arrow" />}
      <span class={label === "" ? "tree-label faint" : "tree-label"} title={name}>
        <bdi dir="ltr">{label === "" ? EMPTY_LEVEL : marked(label, search)}</bdi>
      </span>
      {topics > 0 && <span class="tree-count">{topicCount(topics)}</span>}
      {value !== null && <Value {...value} />}
      {value === null && row.isTopic && (
        <span class="tree-value faint">
          {row.imported === undefined ? "no message" : formatCount(row.imported, "imported reading")}
        </span>
      )}
      {row.retained && (
        <span class="tree-retained" role="img" aria-label="retained" title="Has a retained message">
          R
        </span>
      )}
      {value !== null && (
        // Hide the age from screen readers, which would otherwise announce the row again every second.
        <span
          class="tree-age"
          aria-hidden="true"
          title={new Date(value.takenAt ?? value.timestamp).toLocaleString()}
        >
          {ageOf(nowMs - (value.takenAt ?? value.timestamp))}
        </span>
      )}
    </div>
  );
}
