"""`./dev sim`. Python's own exit code for an exception is 1, which here means a violation."""

import sys
import traceback

if __name__ == "__main__":
    try:
        from sim.command import main

        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
    except Exception:
        traceback.print_exc()
        sys.exit(3)
