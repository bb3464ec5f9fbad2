/* What a search is about. spin.py chooses it at run time, so that one program serves for all. */

#define FREE 0     /* anything can happen between two steps */
#define PACED 1    /* a command comes only when the nodes are at rest */
#define SCRIPTED 2 /* the same, with given commands, which may be refused */

#define WALK 10    /* commands in a random walk */

byte mode;
byte goal;              /* the only property or witness to look for; 0: all properties */
byte removed[3];        /* guards */
byte allowed[COMMANDS]; /* for each: 8 * how many more times + the nodes */
byte scene[6];
byte position;          /* in the script, or in a walk */
bool unobserved;
bool refused;
bool calm;              /* faults and commands have ended */

#define FIRST_MEMBERS scene[0]
#define FIRST_UNSEALED scene[1] /* none: the cluster is not initialised */
#define FIRST_WINDOW scene[2]
#define HAS_UNSEALER scene[3]
#define FAST_CLOCKS scene[4]
#define HAS_KEYS scene[5]       /* the search includes keyring.pml and the thief */

c_code {
    /* Fills an array with the numbers in a variable of the environment. */
    static void numbers(const char *name, unsigned char *into, int count) {
        char *text = getenv(name);
        while (text && count--) *into++ = strtol(text, &text, 10);
    }
    static unsigned char script[256]; /* command, set of nodes, command, ... */
}

inline read_settings() {
    c_code {
        numbers("MODE", &now.mode, 1);
        numbers("GOAL", &now.goal, 1);
        numbers("REMOVED", now.removed, sizeof now.removed);
        numbers("ALLOWED", now.allowed, sizeof now.allowed);
        numbers("SCENE", now.scene, sizeof now.scene);
        numbers("SCRIPT", script, sizeof script);
    };
    unobserved = (mode == SCRIPTED)
}

inline allow_next_command() {
    c_code { now.allowed[script[now.position]] = 8 + script[now.position + 1]; };
    position = position + 2
}

#define WHEN(condition, action) if :: (condition) -> action :: else fi

/* A guard is a condition that the code checks, or a thing that it does. */
#define DOES(name) (removed[0] != name && removed[1] != name && removed[2] != name)
#define GUARD(name, condition) ((condition) || !DOES(name))

#define CHECKS(property) (goal == 0 || goal == property)
#define REQUIRE(property, condition) WHEN(CHECKS(property) && !(condition), assert(!property))
/* A state that must be reachable. */
#define WITNESS(name, condition) WHEN(goal == name && (condition), assert(!name))

#define STEP(enabled, action) \
    d_step { (enabled) -> printf("step %d ", me + 1); printf(#action); printf("\n"); action; check() }

#define COMMAND(name, accepted, action) \
    d_step { \
        allowed[name] >= 8 && IN(me, allowed[name]) && (mode == FREE || timeout) \
            && (mode == SCRIPTED || (accepted)) -> \
        printf("command %d ", me + 1); printf(#name); printf("\n"); \
        allowed[name] = allowed[name] - 8; \
        unobserved = (mode == SCRIPTED); \
        WHEN(goal == end_of_walk, position++; WITNESS(end_of_walk, position == WALK)); \
        if :: (accepted) -> action :: else -> refused = true fi; \
        check() \
    }
