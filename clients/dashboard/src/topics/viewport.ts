/**
 * Scroll geometry for a virtualized list, in which all rows have the same height and only the visible rows
 * are rendered.
 */
import type { RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

export const ROW_PX = 28;
/**
 * The maximum height of a scrolling list's element, because Firefox cannot render more than about 17 million
 * pixels. A list that would be taller keeps this height, and each pixel of scrolling then moves its rows by
 * more than a pixel.
 */
const HEIGHT_PX_MAX = 15_000_000;

export interface Viewport {
  readonly ref: RefObject<HTMLDivElement | null>;
  readonly top: number;
  /** The height of the visible area in pixels, or 0 while the list is hidden. */
  readonly height: number;
  readonly scrollTo: (top: number) => void;
  readonly onScroll: () => void;
}

export function useViewport(): Viewport {
  const ref = useRef<HTMLDivElement>(null);
  const [top, setTop] = useState(0);
  const [height, setHeight] = useState(0);
  useLayoutEffect(() => {
    const element = ref.current;
    if (element === null) return;
    const observer = new ResizeObserver(() => setHeight(element.clientHeight));
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  const onScroll = (): void => {
    if (ref.current?.clientHeight) setTop(ref.current.scrollTop);
  };
  const scrollTo = (to: number): void => {
    ref.current?.scrollTo({ top: to });
    onScroll();
  };
  // Restore the scroll position when the list reappears, because a browser may reset it for a hidden element.
  const isHidden = height === 0;
  useLayoutEffect(() => ref.current?.scrollTo({ top }), [isHidden]);
  return { ref, top, height, scrollTo, onScroll };
}

export interface Geometry {
  /** The height of the whole list, in pixels. */
  readonly height: number;
  /** The index of the first visible row. `count` is the number of rows that fit in the viewport. */
  readonly first: number;
  readonly count: number;
  readonly topOf: (row: number) => number;
  /** Returns the nearest scroll position at which `row` is visible, with `margin` rows above and below it. */
  readonly showing: (row: number, margin?: number) => number;
}

export function geometryOf({ top, height }: Pick<Viewport, "top" | "height">, total: number): Geometry {
  const whole = total * ROW_PX;
  const speed = whole > HEIGHT_PX_MAX ? (whole - height) / (HEIGHT_PX_MAX - height) : 1;
  const at = Math.max(0, Math.min(top * speed, whole - height));
  return {
    height: Math.min(whole, HEIGHT_PX_MAX),
    first: Math.floor(at / ROW_PX),
    count: Math.ceil(height / ROW_PX) + 1,
    topOf: (row) => row * ROW_PX - at + at / speed,
    showing: (row, margin = 0) =>
      Math.min((row - margin) * ROW_PX, Math.max(at, (row + 1 + margin) * ROW_PX - height)) / speed,
  };
}
