// Parses recordings in asciicast v2 format.

/**
 * @typedef {{columns: number, rows: number}} Size
 * @typedef {{time: number, output: string} | {time: number, size: Size}} RecordedEvent The time is in seconds.
 * @typedef {{size: Size, events: RecordedEvent[], duration: number}} Recording
 */

const MAX_CELLS_PER_SIDE = 1000;

/** @param {unknown} columns @param {unknown} rows @returns {Size} */
const parseSize = (columns, rows) => {
  /** @param {unknown} value @param {number} fallback */
  const clamp = (value, fallback) => Math.min(Math.max(Math.trunc(Number(value)) || fallback, 2), MAX_CELLS_PER_SIDE);
  return { columns: clamp(columns, 80), rows: clamp(rows, 24) };
};

/** Throws an error if the text is not a recording. @param {string} text @returns {Recording} */
export const parseRecording = (text) => {
  const [header, ...lines] = text.split("\n").filter((line) => line.trim()).map((line, index) => {
    try { return JSON.parse(line); } catch { throw new Error(tr("line {line} of the recording is damaged", { line: index + 1 })); }
  });
  if (header?.version !== 2) throw new Error(tr("the recording is not in asciicast v2 format"));
  /** @type {RecordedEvent[]} */
  const events = [];
  let time = 0;
  for (const [seconds, code, data] of lines) {
    time = Math.max(time, Number(seconds) || 0);
    if (code === "o") events.push({ time, output: String(data) });
    if (code === "r") {
      const [columns, rows] = String(data).split("x");
      events.push({ time, size: parseSize(columns, rows) });
    }
  }
  return { size: parseSize(header.width, header.height), events, duration: time };
};
