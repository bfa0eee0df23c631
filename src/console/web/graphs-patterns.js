// Remembers whether graphs draw their lines with patterns. It runs apart from the other scripts, because it fails in a
// browser that blocks storage.
"use strict";
queueMicrotask(() => {
  const PATTERNS_KEY = "elpis-line-patterns";
  const root = document.documentElement;

  const showPatternChoice = () => document.getElementById("line-patterns")?.toggleAttribute("checked", root.hasAttribute("data-line-patterns"));
  addEventListener("change", (e) => {
    if (!(e.target instanceof HTMLInputElement) || e.target.id !== "line-patterns") return;
    root.toggleAttribute("data-line-patterns", e.target.checked);
    localStorage.setItem(PATTERNS_KEY, String(e.target.checked));
  });
  document.addEventListener("live-updated", showPatternChoice);

  root.toggleAttribute("data-line-patterns", localStorage.getItem(PATTERNS_KEY) === "true");
  showPatternChoice();
});
