# The manual as web pages: `make html`.  hooks.py takes the navigation from doc/index.md.
site_name: Claviger
docs_dir: ../../../doc
hooks: [hooks.py]
strict: true
# so that the pages can be read without a web server; only the search needs one
use_directory_urls: false
theme:
  name: material
  # the pages load nothing from other hosts
  font: false
  features: [navigation.sections, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: blue grey
      toggle: {icon: material/weather-night, name: Dark colours}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: blue grey
      toggle: {icon: material/weather-sunny, name: Light colours}
extra_css: [manual.css]
markdown_extensions:
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences
