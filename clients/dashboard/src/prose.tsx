/**
 * Renders text so that the names in it wrap at separators. A browser would otherwise treat `a/b_c.d` as one
 * word, and break it at an arbitrary letter.
 */
import type { VNode } from "preact";

/**
 * Matches the positions where a line may wrap: after a separator, except inside a number, and before an
 * encoded slash.
 */
const BREAKS = /(?<=[/_&=?])|(?<=[.:])(?=\p{L})|(?=%2F)/u;

export function Prose({ text }: { readonly text: string }): VNode {
  return <>{text.split(BREAKS).flatMap((part, at) => (at === 0 ? [part] : [<wbr key={at} />, part]))}</>;
}
