// The playback page: replays a recorded session in a terminal.
import { parseRecording } from "./asciicast.js";
import { describeError, find, onClick, part, responseError, sentence, setUpWindow, showText } from "./dom.js";
import { openTerminal } from "./xterm.js";

const TICK_MS = 30;
const MIN_FONT_SIZE = 9;
/** The longest pause that is played while idle time is skipped. */
const MAX_IDLE_SECONDS = 1;
/** Seeking writes the output in batches of this length, so that the page stays responsive. */
const BATCH_CHARACTERS = 256 * 1024;

/** Formats seconds as `1:05` or `1:02:05`. @param {number} time */
const formatTime = (time) => {
  const seconds = Math.floor(time), hours = Math.floor(seconds / 3600), minutes = Math.floor(seconds / 60) % 60;
  /** @param {number} value */
  const pad = (value) => String(value).padStart(2, "0");
  return `${hours ? `${hours}:${pad(minutes)}` : minutes}:${pad(seconds % 60)}`;
};

/** Keeps a terminal at a position in a recording. */
class Replay {
  /** The position in seconds. */
  position = 0;
  /** The number of events that the terminal has received. */
  #written = 0;
  #isWriting = false;

  /** @param {import("./xterm.js").Terminal} terminal @param {import("./asciicast.js").Recording} recording */
  constructor(terminal, recording) {
    this.terminal = terminal;
    this.recording = recording;
    this.#rewind();
  }

  #rewind() {
    this.#written = 0;
    this.terminal.reset();
    this.terminal.resize(this.recording.size.columns, this.recording.size.rows);
  }

  /** Returns the time of the next event that is not shown yet. */
  nextTime() { return this.recording.events[this.#written]?.time ?? Infinity; }

  /** Moves to a position. A call during an earlier one only changes its destination. @param {number} position */
  async seek(position) {
    this.position = Math.min(position, this.recording.duration);
    if (this.#isWriting) return;
    this.#isWriting = true;
    for (;;) {
      // A terminal cannot undo output, so going back replays from the start.
      if ((this.recording.events[this.#written - 1]?.time ?? 0) > this.position) this.#rewind();
      if (this.nextTime() > this.position) break;
      await this.#writeBatch();
    }
    this.#isWriting = false;
  }

  async #writeBatch() {
    let output = "";
    /** @type {import("./asciicast.js").Size | undefined} */
    let size;
    while (!size && output.length < BATCH_CHARACTERS && this.nextTime() <= this.position) {
      const event = this.recording.events[this.#written++];
      if (event && "size" in event) size = event.size;
      else output += event?.output;
    }
    if (output) await new Promise((resolve) => this.terminal.write(output, () => resolve(undefined)));
    if (size) this.terminal.resize(size.columns, size.rows);
  }
}

/** Connects the controls and starts playing. @param {Replay} replay */
const play = (replay) => {
  const { duration } = replay.recording;
  const slider = find("position", HTMLInputElement), speed = find("speed", HTMLSelectElement), skipIdle = find("skip-idle", HTMLInputElement);
  let timer = 0, lastTick = 0;

  /** @param {number} position */
  const moveTo = (position) => {
    replay.seek(position);
    const text = tr("{position} of {duration}", { position: formatTime(replay.position), duration: formatTime(duration) });
    slider.valueAsNumber = replay.position < duration ? replay.position : Number(slider.max);
    slider.setAttribute("aria-valuetext", text);
    part("time").textContent = text;
  };
  /** @param {boolean} isPlaying */
  const setPlaying = (isPlaying) => {
    clearInterval(timer);
    lastTick = performance.now();
    timer = isPlaying ? setInterval(tick, TICK_MS) : 0;
    part("play").textContent = isPlaying ? tr("Pause") : tr("Play");
  };
  const tick = () => {
    const now = performance.now(), next = replay.position + ((now - lastTick) / 1000) * Number(speed.value);
    lastTick = now;
    moveTo(skipIdle.checked ? Math.max(next, replay.nextTime() - MAX_IDLE_SECONDS) : next);
    if (replay.position >= duration) setPlaying(false);
  };

  slider.max = String(Math.max(Math.ceil(duration), 1));
  slider.addEventListener("input", () => moveTo(slider.valueAsNumber));
  onClick("play", () => {
    if (!timer && replay.position >= duration) moveTo(0);
    setPlaying(!timer);
  });
  part("controls").hidden = false;
  moveTo(0);
  setPlaying(true);
};

/** Shrinks the font so that the recorded screen fits the window, down to a size that is still legible. @param {import("./xterm.js").Terminal} terminal */
const fitFont = (terminal) => {
  const screen = part("screen"), content = screen.querySelector(".xterm-screen");
  for (let size = parseFloat(getComputedStyle(screen).fontSize); content && size >= MIN_FONT_SIZE; size--) {
    terminal.options.fontSize = size;
    if (content.clientWidth <= screen.offsetWidth && content.clientHeight <= screen.offsetHeight) break;
  }
};

const fetchRecording = async () => {
  const response = await fetch(find("download", HTMLAnchorElement).href);
  if (!response.ok) throw new Error(await responseError(response));
  return parseRecording(await response.text());
};

setUpWindow();
try {
  const [terminal, recording] = await Promise.all([openTerminal(part("screen")), fetchRecording()]);
  // The terminal takes no input, so the browser handles all keys.
  terminal.attachCustomKeyEventHandler(() => false);
  terminal.textarea?.setAttribute("aria-label", tr("Recorded output"));
  const screenReader = find("screen-reader", HTMLInputElement);
  screenReader.addEventListener("change", () => { terminal.options.screenReaderMode = screenReader.checked; });
  showText("status", recording.events.length ? "" : tr("The recording contains no output."));
  const refit = () => requestAnimationFrame(() => fitFont(terminal));
  terminal.onResize(refit);
  new ResizeObserver(refit).observe(part("screen"), { box: "border-box" });
  play(new Replay(terminal, recording));
} catch (error) {
  showText("status", "");
  showText("playback-error", sentence(tr("Cannot play the recording: {why}", { why: describeError(error) })));
}
