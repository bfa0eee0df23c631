// Maps: full-screen mode, the background layer, and legible icons on small maps.
"use strict";
(() => {
  const fullscreenButton = document.querySelector("[data-map-fullscreen]");
  if (fullscreenButton instanceof HTMLElement && document.fullscreenEnabled) {
    fullscreenButton.hidden = false;
    fullscreenButton.addEventListener("click", () =>
      document.fullscreenElement ? document.exitFullscreen() : fullscreenButton.closest(".map-panel")?.requestFullscreen());
    document.addEventListener("fullscreenchange", () => {
      fullscreenButton.textContent = document.fullscreenElement ? tr("Exit full screen") : tr("Full screen");
    });
  }

  // Live updates replace only the items, so the background layer follows when the map's size or image changes.
  const nextBackground = () => document.getElementById("map-next-background");
  let backgroundHtml = nextBackground()?.innerHTML;
  document.addEventListener("live-updated", () => {
    const template = nextBackground();
    if (!(template instanceof HTMLTemplateElement) || template.innerHTML === backgroundHtml) return;
    backgroundHtml = template.innerHTML;
    document.querySelector(".map-background")?.replaceWith(document.importNode(template.content, true));
  });

  // A failed download of the background is repeated at growing intervals. A new URL bypasses a cached failure.
  const FIRST_RETRY_MS = 2000, MAX_RETRY_MS = 120_000;
  const backgroundImage = () => document.querySelector(".map-background image");
  let retryTimer = 0;
  /** @param {EventTarget | null} target */
  const retryBackground = (target) => {
    const image = backgroundImage();
    if (!image || image !== target) return;
    const [url, retries = "0"] = (image.getAttribute("href") ?? "").split("&retry=");
    const delayMs = Math.min(FIRST_RETRY_MS * 2 ** Number(retries), MAX_RETRY_MS);
    clearTimeout(retryTimer);
    retryTimer = setTimeout(() => image.setAttribute("href", `${url}&retry=${Number(retries) + 1}`), delayMs);
  };
  document.addEventListener("error", (e) => retryBackground(e.target), true);
  // The download may have failed before this script ran. A browser without `decode` cannot tell, so it retries once.
  /** @type {(Element & { decode?: () => Promise<void> }) | null} */
  const firstImage = backgroundImage();
  if (firstImage?.decode) firstImage.decode().catch(() => retryBackground(firstImage));
  else retryBackground(firstImage);

  /** The scale from which the texts of a map are easy to read. */
  const LEGIBLE_SCALE = 0.9;
  /** Cuts the empty margins off a small map without an image. @param {SVGSVGElement} canvas */
  const crop = (canvas) => {
    canvas.setAttribute("viewBox", canvas.dataset.whole ??= canvas.getAttribute("viewBox") ?? "");
    canvas.style.removeProperty("--icon-scale");
    const whole = canvas.viewBox.baseVal, box = canvas.getBBox(), scale = canvas.getScreenCTM()?.a ?? 1, margin = 40;
    if (scale > LEGIBLE_SCALE * 0.75 || canvas.closest(".map-layers")?.querySelector("image")) return;
    canvas.style.aspectRatio = `${whole.width} / ${whole.height}`;
    const width = Math.max(box.width + margin, canvas.clientWidth), height = box.height + margin;
    canvas.setAttribute("viewBox", `${box.x - (width - box.width) / 2} ${box.y - margin / 2} ${width} ${height}`);
  };
  /** Enlarges the icons of a map that is scaled down, as far as they neither touch nor leave it. @param {SVGSVGElement} canvas */
  const enlargeIcons = (canvas) => {
    const { x, y, width, height } = canvas.viewBox.baseVal;
    const icons = [...canvas.querySelectorAll(".map-symbol, .map-reading, .map-label")].flatMap((icon) => {
      const at = icon.parentNode instanceof SVGGraphicsElement ? icon.parentNode.transform.baseVal[0]?.matrix : null;
      if (!at || !(icon instanceof SVGGraphicsElement)) return [];
      const box = icon.getBBox();
      return [{ x: at.e - x, y: at.f - y, side: box.width / 2 + 2, above: -box.y, below: box.y + box.height }];
    }).sort((a, b) => a.y - b.y);
    let factor = LEGIBLE_SCALE / (canvas.getScreenCTM()?.a || 1);
    for (const [index, a] of icons.entries()) {
      factor = Math.min(factor, a.x / a.side, (width - a.x) / a.side, a.y / a.above, (height - a.y) / a.below);
      for (const b of icons.slice(index + 1)) {
        factor = Math.min(factor, Math.max(Math.abs(b.x - a.x) / (a.side + b.side), (b.y - a.y) / (a.below + b.above)));
      }
    }
    canvas.style.setProperty("--icon-scale", String(Math.max(1, factor) || 1));
  };
  const sizes = new ResizeObserver((entries) => {
    for (const { target } of entries) {
      const canvas = target.querySelector("[data-canvas]");
      if (canvas instanceof SVGSVGElement) { crop(canvas); enlargeIcons(canvas); }
    }
  });
  /** The background of each map widget, which updates reuse. @type {Map<string | undefined, { html: string, node: Node }>} */
  const widgetBackgrounds = new Map();
  const prepareMaps = () => {
    sizes.disconnect();
    for (const layers of document.querySelectorAll(".map-layers")) if (!layers.closest(".map-editor")) sizes.observe(layers);
    for (const template of document.querySelectorAll(".map-embedded template")) {
      if (!(template instanceof HTMLTemplateElement) || !template.content.firstChild) continue;
      const id = template.closest(".widget")?.id, known = widgetBackgrounds.get(id), html = template.innerHTML;
      const node = known?.html === html ? known.node : document.importNode(template.content.firstChild, true);
      widgetBackgrounds.set(id, { html, node });
      template.replaceWith(node);
    }
  };
  if (!document.querySelector(".dashboard, .map-layers")) return;
  new MutationObserver((records) => {
    const added = records.flatMap((record) => [...record.addedNodes]);
    if (added.some((node) => node instanceof Element && node.matches("[data-canvas], :has([data-canvas])"))) prepareMaps();
  }).observe(document.body, { childList: true, subtree: true });
  prepareMaps();
})();
