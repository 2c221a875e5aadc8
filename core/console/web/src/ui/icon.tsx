const PATHS = {
  overview: "M4 4h6v8H4zM14 4h6v4h-6zM4 16h6v4H4zM14 12h6v8h-6z",
  folder: "M3 5h6l2 3h10v11H3z",
  key: "M6 3h8l5 5v13H6zM14 3v5h5M10 13h5M10 17h5",
  flag: "M5 21V4h14l-3 5 3 5H5",
  compare: "M4 5h6v14H4zM14 5h6v14h-6z",
  changes: "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4",
  activity: "M12 3a9 9 0 1 0 .01 0M12 7v5l3 3",
  cluster: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  services: "M3 12h4l3-7 4 14 3-7h4",
  rules: "M12 3l8 3v6q0 6-8 9-8-3-8-9V6zM9 12l2 2 4-4",
  access: "M12 4a4 4 0 1 0 .01 0M4 21q1-6 8-6t8 6",
  edit: "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4",
  search: "M10 4a6.500 6.500 0 1 0 .01 0M15 15l6 6",
  lock: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  layers: "M12 4l9 5-9 5-9-5zM3 15l9 5 9-5",
  undo: "M8 4L4 8l4 4M4 8h10a6 6 0 0 1 0 12H8",
  play: "M8 5l11 7-11 7z",
  pause: "M9 6v12M15 6v12",
  next: "M6 6l6 6-6 6M13 6l6 6-6 6",
  down: "M6 9l6 6 6-6",
  plus: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6L6 18",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  eye: "M2 12q4-7 10-7t10 7q-4 7-10 7T2 12M12 9a3 3 0 1 0 .01 0",
  check: "M5 13l4 4L19 7",
  alert: "M12 4l10 16H2zM12 10v4M12 17h.01",
  info: "M12 3a9 9 0 1 0 .01 0M12 11v5M12 8h.01",
  theme: "M20 14A8.500 8.500 0 1 1 10 4a7 7 0 0 0 10 10",
  exit: "M10 4H4v16h6M10 12h11M17 8l4 4-4 4",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
