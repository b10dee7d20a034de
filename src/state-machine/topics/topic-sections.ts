/**
 * Divides the topics, in name order, into sections that each keep the sum of their topics' offsets. The number of
 * messages ever published under a prefix then takes one step for each section instead of each topic, and a
 * publish updates only one sum. The sections are a cache: they are not replicated.
 */

/** A section is split in two when it has more topics than this. */
const SECTION_TOPICS_MAX = 256;

export class Section {
  topics = 0;
  /** The sum of the topics' `nextOffset`. */
  published = 0;
}

export interface SectionedTopic {
  readonly nextOffset: number;
  /** The topic's section, or `null` while it is not in the sorted list. */
  section?: Section | null;
}

/** Moves a topic to another section, or out of all. */
export function moveToSection(topic: SectionedTopic, section: Section | null): void {
  if (topic.section) {
    topic.section.topics -= 1;
    topic.section.published -= topic.nextOffset;
  }
  topic.section = section;
  if (section === null) return;
  section.topics += 1;
  section.published += topic.nextOffset;
}

/** Adds the new topic `sorted[at]` to the section of a neighbour. All topics before it must have a section. */
export function joinSection(sorted: readonly SectionedTopic[], at: number): void {
  const section = sorted[at === 0 ? 1 : at - 1]?.section ?? new Section();
  moveToSection(sorted[at] as SectionedTopic, section);
  if (section.topics <= SECTION_TOPICS_MAX) return;
  let start = at;
  while (sorted[start - 1]?.section === section) start -= 1;
  const firstHalf = new Section();
  for (let next = start; firstHalf.topics < SECTION_TOPICS_MAX / 2; next += 1) {
    const topic = sorted[next] as SectionedTopic;
    if (topic.section === section) moveToSection(topic, firstHalf);
  }
}

/** Returns the sum of `nextOffset` from index `start` up to, but excluding, `end`. */
export function sumOfOffsets(sorted: readonly SectionedTopic[], start: number, end: number): number {
  let sum = 0;
  for (let at = start; at < end;) {
    const topic = sorted[at] as SectionedTopic;
    const { section } = topic;
    const isWhole = section && sorted[at - 1]?.section !== section && at + section.topics <= end;
    sum += isWhole ? section.published : topic.nextOffset;
    at += isWhole ? section.topics : 1;
  }
  return sum;
}
