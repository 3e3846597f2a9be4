"""One module for each kind of state. Each has those of these functions that it needs.

| Function     | Binary  | When                                                                  |
|--------------|---------|-----------------------------------------------------------------------|
| `write`      | Release | Before the metadata snapshot and a clean restart                      |
| `write_late` | Release | After those, so that the state is in the later log and the journal    |
| `write_last` | Release | Right before the kill                                                 |
| `check`      | New     | Compares the state with the manifest                                  |
| `resume`     | New     | Writes more on top of it                                              |
"""
